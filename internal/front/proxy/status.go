package proxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"rmq/internal/wire/codec"
	"rmq/internal/wire/remoting"
	v2 "rmq/internal/wire/v2"
	"rmq/remoting/protocol"
)

// statusOK is shared by all answers, and must not be changed.
var statusOK = &v2.Status{Code: v2.Code_OK, Message: "OK"}

func statusf(code v2.Code, format string, args ...any) *v2.Status {
	return &v2.Status{
		Code:    code,
		Message: text(fmt.Appendf(nil, format, args...)),
	}
}

// outcomes maps the response codes that have a counterpart in this interface. Clients treat every code from 40000 to
// 40499 as final, and retry after TOO_MANY_REQUESTS and after errors of the server.
var outcomes = map[protocol.ResponseCode]v2.Code{
	protocol.ResponseSuccess:                       v2.Code_OK,
	protocol.ResponseSystemBusy:                    v2.Code_TOO_MANY_REQUESTS,
	protocol.ResponseFlowControl:                   v2.Code_TOO_MANY_REQUESTS,
	protocol.ResponsePollingFull:                   v2.Code_TOO_MANY_REQUESTS,
	protocol.ResponseRequestCodeNotSupported:       v2.Code_UNSUPPORTED,
	protocol.ResponseFlushDiskTimeout:              v2.Code_MASTER_PERSISTENCE_TIMEOUT,
	protocol.ResponseFlushSlaveTimeout:             v2.Code_SLAVE_PERSISTENCE_TIMEOUT,
	protocol.ResponseSlaveNotAvailable:             v2.Code_HA_NOT_AVAILABLE,
	protocol.ResponseMessageIllegal:                v2.Code_MESSAGE_CORRUPTED,
	protocol.ResponseNoPermission:                  v2.Code_FORBIDDEN,
	protocol.ResponseTopicNotExist:                 v2.Code_TOPIC_NOT_FOUND,
	protocol.ResponseSubscriptionParseFailed:       v2.Code_ILLEGAL_FILTER_EXPRESSION,
	protocol.ResponseSubscriptionGroupNotExist:     v2.Code_CONSUMER_GROUP_NOT_FOUND,
	protocol.ResponseInvalidParameter:              v2.Code_BAD_REQUEST,
	protocol.ResponseNoMessage:                     v2.Code_INVALID_RECEIPT_HANDLE,
	protocol.ResponsePollingTimeout:                v2.Code_MESSAGE_NOT_FOUND,
	protocol.ResponseIllegalOperation:              v2.Code_BAD_REQUEST,
	protocol.ResponseLmqQuotaExceeded:              v2.Code_LITE_TOPIC_QUOTA_EXCEEDED,
	protocol.ResponseLiteSubscriptionQuotaExceeded: v2.Code_LITE_SUBSCRIPTION_QUOTA_EXCEEDED,
	protocol.ResponsePullNotFound:                  v2.Code_MESSAGE_NOT_FOUND,
}

// statusOf converts the outcome of a remoting request.
func statusOf(resp *codec.Command, err error) *v2.Status {
	switch {
	case errors.Is(err, remoting.ErrTimeout), errors.Is(err, context.DeadlineExceeded):
		return statusf(v2.Code_PROXY_TIMEOUT, "the broker has not responded in time: %v", err)
	case errors.Is(err, remoting.ErrBusy):
		return statusf(v2.Code_TOO_MANY_REQUESTS, "%v", err)
	case err != nil:
		return statusf(v2.Code_INTERNAL_SERVER_ERROR, "%v", err)
	case resp.Code == int32(protocol.ResponseSuccess):
		return statusOK
	}

	// A wrong secret and a missing right have the same code.
	noPermission := resp.Code == int32(protocol.ResponseNoPermission)
	if noPermission && bytes.HasPrefix(resp.Remark, []byte("access denied")) {
		return &v2.Status{
			Code:    v2.Code_UNAUTHORIZED,
			Message: text(resp.Remark),
		}
	}
	code, ok := outcomes[protocol.ResponseCode(resp.Code)]
	if !ok {
		code = v2.Code_INTERNAL_SERVER_ERROR
	}
	return &v2.Status{
		Code:    code,
		Message: text(resp.Remark),
	}
}
