package protocol

import (
	"fmt"
	"strconv"
)

// ResponseCode is the outcome of a request (org.apache.rocketmq.remoting.protocol.ResponseCode). Zero is success.
type ResponseCode int32

// The response codes that a client can get, by number.
const (
	ResponseSuccess                       ResponseCode = 0    // SUCCESS
	ResponseSystemError                   ResponseCode = 1    // SYSTEM_ERROR
	ResponseSystemBusy                    ResponseCode = 2    // SYSTEM_BUSY
	ResponseRequestCodeNotSupported       ResponseCode = 3    // REQUEST_CODE_NOT_SUPPORTED
	ResponseFlushDiskTimeout              ResponseCode = 10   // FLUSH_DISK_TIMEOUT
	ResponseSlaveNotAvailable             ResponseCode = 11   // SLAVE_NOT_AVAILABLE
	ResponseFlushSlaveTimeout             ResponseCode = 12   // FLUSH_SLAVE_TIMEOUT
	ResponseMessageIllegal                ResponseCode = 13   // MESSAGE_ILLEGAL
	ResponseServiceNotAvailable           ResponseCode = 14   // SERVICE_NOT_AVAILABLE
	ResponseNoPermission                  ResponseCode = 16   // NO_PERMISSION
	ResponseTopicNotExist                 ResponseCode = 17   // TOPIC_NOT_EXIST
	ResponseTopicExistAlready             ResponseCode = 18   // TOPIC_EXIST_ALREADY
	ResponsePullNotFound                  ResponseCode = 19   // PULL_NOT_FOUND
	ResponsePullRetryImmediately          ResponseCode = 20   // PULL_RETRY_IMMEDIATELY
	ResponsePullOffsetMoved               ResponseCode = 21   // PULL_OFFSET_MOVED
	ResponseQueryNotFound                 ResponseCode = 22   // QUERY_NOT_FOUND
	ResponseSubscriptionParseFailed       ResponseCode = 23   // SUBSCRIPTION_PARSE_FAILED
	ResponseSubscriptionNotExist          ResponseCode = 24   // SUBSCRIPTION_NOT_EXIST
	ResponseSubscriptionNotLatest         ResponseCode = 25   // SUBSCRIPTION_NOT_LATEST
	ResponseSubscriptionGroupNotExist     ResponseCode = 26   // SUBSCRIPTION_GROUP_NOT_EXIST
	ResponseInvalidParameter              ResponseCode = 29   // INVALID_PARAMETER
	ResponseNoBuyerID                     ResponseCode = 204  // NO_BUYER_ID
	ResponseNotInCurrentUnit              ResponseCode = 205  // NOT_IN_CURRENT_UNIT
	ResponseConsumerNotOnline             ResponseCode = 206  // CONSUMER_NOT_ONLINE
	ResponseConsumeMsgTimeout             ResponseCode = 207  // CONSUME_MSG_TIMEOUT
	ResponseNoMessage                     ResponseCode = 208  // NO_MESSAGE
	ResponsePollingFull                   ResponseCode = 209  // POLLING_FULL
	ResponsePollingTimeout                ResponseCode = 210  // POLLING_TIMEOUT
	ResponseFlowControl                   ResponseCode = 215  // FLOW_CONTROL
	ResponseIllegalOperation              ResponseCode = 604  // ILLEGAL_OPERATION
	ResponseGoAway                        ResponseCode = 1500 // GO_AWAY
	ResponseLmqQuotaExceeded              ResponseCode = 2017 // LMQ_QUOTA_EXCEEDED
	ResponseLiteSubscriptionQuotaExceeded ResponseCode = 2018 // LITE_SUBSCRIPTION_QUOTA_EXCEEDED
	ResponseUserNotExist                  ResponseCode = 3001 // USER_NOT_EXIST
	ResponsePolicyNotExist                ResponseCode = 3002 // POLICY_NOT_EXIST
)

var responseCodeNames = map[ResponseCode]string{
	ResponseSuccess:                       "SUCCESS",
	ResponseSystemError:                   "SYSTEM_ERROR",
	ResponseSystemBusy:                    "SYSTEM_BUSY",
	ResponseRequestCodeNotSupported:       "REQUEST_CODE_NOT_SUPPORTED",
	4:                                     "TRANSACTION_FAILED",
	ResponseFlushDiskTimeout:              "FLUSH_DISK_TIMEOUT",
	ResponseSlaveNotAvailable:             "SLAVE_NOT_AVAILABLE",
	ResponseFlushSlaveTimeout:             "FLUSH_SLAVE_TIMEOUT",
	ResponseMessageIllegal:                "MESSAGE_ILLEGAL",
	ResponseServiceNotAvailable:           "SERVICE_NOT_AVAILABLE",
	15:                                    "VERSION_NOT_SUPPORTED",
	ResponseNoPermission:                  "NO_PERMISSION",
	ResponseTopicNotExist:                 "TOPIC_NOT_EXIST",
	ResponseTopicExistAlready:             "TOPIC_EXIST_ALREADY",
	ResponsePullNotFound:                  "PULL_NOT_FOUND",
	ResponsePullRetryImmediately:          "PULL_RETRY_IMMEDIATELY",
	ResponsePullOffsetMoved:               "PULL_OFFSET_MOVED",
	ResponseQueryNotFound:                 "QUERY_NOT_FOUND",
	ResponseSubscriptionParseFailed:       "SUBSCRIPTION_PARSE_FAILED",
	ResponseSubscriptionNotExist:          "SUBSCRIPTION_NOT_EXIST",
	ResponseSubscriptionNotLatest:         "SUBSCRIPTION_NOT_LATEST",
	ResponseSubscriptionGroupNotExist:     "SUBSCRIPTION_GROUP_NOT_EXIST",
	27:                                    "FILTER_DATA_NOT_EXIST",
	28:                                    "FILTER_DATA_NOT_LATEST",
	ResponseInvalidParameter:              "INVALID_PARAMETER",
	200:                                   "TRANSACTION_SHOULD_COMMIT",
	201:                                   "TRANSACTION_SHOULD_ROLLBACK",
	202:                                   "TRANSACTION_STATE_UNKNOW",
	203:                                   "TRANSACTION_STATE_GROUP_WRONG",
	ResponseNoBuyerID:                     "NO_BUYER_ID",
	ResponseNotInCurrentUnit:              "NOT_IN_CURRENT_UNIT",
	ResponseConsumerNotOnline:             "CONSUMER_NOT_ONLINE",
	ResponseConsumeMsgTimeout:             "CONSUME_MSG_TIMEOUT",
	ResponseNoMessage:                     "NO_MESSAGE",
	ResponsePollingFull:                   "POLLING_FULL",
	ResponsePollingTimeout:                "POLLING_TIMEOUT",
	211:                                   "BROKER_NOT_EXIST",
	212:                                   "BROKER_DISPATCH_NOT_COMPLETE",
	213:                                   "BROADCAST_CONSUMPTION",
	ResponseFlowControl:                   "FLOW_CONTROL",
	501:                                   "NOT_LEADER_FOR_QUEUE",
	ResponseIllegalOperation:              "ILLEGAL_OPERATION",
	ResponseGoAway:                        "GO_AWAY",
	2000:                                  "CONTROLLER_FENCED_MASTER_EPOCH",
	2001:                                  "CONTROLLER_FENCED_SYNC_STATE_SET_EPOCH",
	2002:                                  "CONTROLLER_INVALID_MASTER",
	2003:                                  "CONTROLLER_INVALID_REPLICAS",
	2004:                                  "CONTROLLER_MASTER_NOT_AVAILABLE",
	2005:                                  "CONTROLLER_INVALID_REQUEST",
	2006:                                  "CONTROLLER_BROKER_NOT_ALIVE",
	2007:                                  "CONTROLLER_NOT_LEADER",
	2008:                                  "CONTROLLER_BROKER_METADATA_NOT_EXIST",
	2009:                                  "CONTROLLER_INVALID_CLEAN_BROKER_METADATA",
	2010:                                  "CONTROLLER_BROKER_NEED_TO_BE_REGISTERED",
	2011:                                  "CONTROLLER_MASTER_STILL_EXIST",
	2012:                                  "CONTROLLER_ELECT_MASTER_FAILED",
	2013:                                  "CONTROLLER_ALTER_SYNC_STATE_SET_FAILED",
	2014:                                  "CONTROLLER_BROKER_ID_INVALID",
	2015:                                  "CONTROLLER_JRAFT_INTERNAL_ERROR",
	2016:                                  "CONTROLLER_BROKER_LIVE_INFO_NOT_EXISTS",
	ResponseLmqQuotaExceeded:              "LMQ_QUOTA_EXCEEDED",
	ResponseLiteSubscriptionQuotaExceeded: "LITE_SUBSCRIPTION_QUOTA_EXCEEDED",
	ResponseUserNotExist:                  "USER_NOT_EXIST",
	ResponsePolicyNotExist:                "POLICY_NOT_EXIST",
	-1000:                                 "RPC_UNKNOWN",
	-1002:                                 "RPC_ADDR_IS_NULL",
	-1004:                                 "RPC_SEND_TO_CHANNEL_FAILED",
	-1006:                                 "RPC_TIME_OUT",
}

// String is the name that Java gives it, or its number.
func (c ResponseCode) String() string {
	if n, ok := responseCodeNames[c]; ok {
		return n
	}
	return strconv.Itoa(int(c))
}

// RemoteError is an answer other than success, as an error.
type RemoteError struct {
	Code   ResponseCode
	Remark string
}

func (e *RemoteError) Error() string {
	if e.Remark == "" {
		return fmt.Sprintf("remote: %s (%d)", e.Code, int32(e.Code))
	}
	return fmt.Sprintf("remote: %s (%d): %s", e.Code, int32(e.Code), e.Remark)
}

// Response is the response to any request.
type Response struct {
	Code   ResponseCode
	Remark string
	Fields map[string]string // of its header
	Body   []byte
}
