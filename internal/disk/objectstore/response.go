package objectstore

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/minio/minio-go/v7"
)

// A response may come from a proxy, or end early. Neither must pass for a fact about an object.

// settingError is a failure that lasts until an operator changes a setting.
type settingError string

func (e settingError) Error() string { return string(e) }

// advice has the remedy for the error codes that a wrong setting causes. KEYS stands for the source of the keys.
var advice = map[string]string{
	"NoSuchBucket":                 "create the bucket, or correct objectStoreBucket",
	"InvalidBucketName":            "correct objectStoreBucket",
	"InvalidAccessKeyId":           "the access key is unknown: correct KEYS",
	"SignatureDoesNotMatch":        "the secret key is wrong: correct KEYS",
	"AccessDenied":                 "check KEYS, which need the rights to put, get, list and delete (with KMS also kms:GenerateDataKey and kms:Decrypt)",
	"ExpiredToken":                 "renew the session token; one in objectStoreCredentialsFile needs no restart",
	"InvalidToken":                 "correct the session token of KEYS",
	"AuthorizationHeaderMalformed": "correct objectStoreRegion",
	"PermanentRedirect":            "correct objectStoreEndpoint and objectStoreRegion",
	"TemporaryRedirect":            "set objectStoreEndpoint to that of the bucket's region",
	"PathStyleDomainForbidden":     "set objectStoreAddressing=host",
	"SecondLevelDomainForbidden":   "set objectStoreAddressing=host",
	"KMS.NotFoundException":        "correct objectStoreKmsKeyId",
	"RequestTimeTooSkewed":         "set the clock of this machine",
}

// serverCode returns the code in the error document of a server. For other responses it is "", where the client would
// make one up from the status: NoSuchKey for any 404.
func serverCode(err error) string {
	if response := minio.ToErrorResponse(err); response.XMLName.Local == "Error" {
		return response.Code
	}
	return ""
}

// describe returns err as one line. For a known code it omits the server's own text, which may quote the access key.
func (s *S3) describe(method, key string, err error) error {
	if err == nil {
		return nil
	}
	request := method + " " + s.name + "/" + key
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%s: %w", request, ErrInterrupted)
	}
	if network, ok := errors.AsType[*url.Error](err); ok {
		return fmt.Errorf("%s: %w: check objectStoreEndpoint and the network", request, network.Err)
	}

	response := minio.ToErrorResponse(err)
	denied := response.StatusCode == http.StatusForbidden || response.StatusCode == http.StatusUnauthorized
	if s.renewing != nil && (denied || strings.Contains(response.Code, "Token")) {
		s.renewing.reject()
	}
	missing := response.StatusCode == http.StatusNotFound
	switch fix := advice[response.Code]; {
	case missing && serverCode(err) == "":
		return fmt.Errorf("%s: status 404 without an error of S3: check objectStoreEndpoint and any proxy", request)
	case missing && response.Code == "NoSuchKey" && method != "PUT" && method != "LIST":
		return fmt.Errorf("%s: %w", request, ErrNotFound)
	case fix != "":
		if method == "PUT" && response.Code == "AccessDenied" {
			fix += ", and objectStoreEncryption, which a policy may require"
		}
		return fmt.Errorf("%s: %s: %w", request, response.Code, settingError(strings.Replace(fix, "KEYS", s.keySource, 1)))
	case response.StatusCode != 0:
		return fmt.Errorf("%s: status %d, %.60q: %.200q", request, response.StatusCode, response.Code, response.Message)
	}
	return fmt.Errorf("%s: %w", request, err)
}

// bytesDue returns how many of the n bytes from off on the object has, by the header of the response.
func bytesDue(h http.Header, off, n int64) (int64, error) {
	var first, last, size int64
	contentRange := h.Get("Content-Range")
	fields, _ := fmt.Sscanf(contentRange, "bytes %d-%d/%d", &first, &last, &size) // the size may be "*"
	switch {
	case first != off:
		return 0, fmt.Errorf("the response to a request from byte %d on has the range %.60q: check any proxy", off, contentRange)
	case fields == 3:
		return min(n, size-off), nil
	}
	return n, nil
}

// checkedBody is the body of an object. It returns [io.EOF] only after the bytes that are due.
type checkedBody struct {
	io.ReadCloser
	due      int64
	describe func(error) error
}

func (b *checkedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.due -= int64(n)
	if errors.Is(err, io.EOF) && b.due <= 0 {
		return n, io.EOF
	}
	return n, b.describe(err)
}

// checkedListings rejects a listing that is some other document. The client would take it for an empty bucket.
type checkedListings struct{ http.RoundTripper }

func (t checkedListings) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.RoundTripper.RoundTrip(r)
	if err != nil || response.StatusCode != http.StatusOK || !r.URL.Query().Has("list-type") {
		return response, err
	}
	body := bufio.NewReader(response.Body)
	// Servers name the root ListBucketResult, ListBucketV2Result or ListObjectsV2Output.
	if front, _ := body.Peek(512); !bytes.Contains(front, []byte("ListBucket")) && !bytes.Contains(front, []byte("ListObjects")) {
		_ = response.Body.Close() // it was only read
		return nil, errors.New("the response is not a listing")
	}
	response.Body = struct {
		io.Reader
		io.Closer
	}{body, response.Body}
	return response, nil
}
