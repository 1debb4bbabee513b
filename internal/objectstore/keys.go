package objectstore

import (
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
)

const (
	keyFilePause = time.Second      // between two reads of the file
	stsPause     = 30 * time.Second // between two attempts to renew keys that are still valid
	stsTimeout   = 5 * time.Second  // the client of S3 gives that request no deadline
)

// keys returns the one source of keys that o names, and its name in advice. There is no chain of fallbacks, which
// would end at a metadata address.
func (o *S3Options) keys(transport http.RoundTripper) (_ *credentials.Credentials, source string, _ error) {
	switch {
	case o.AccessKey != "":
		return credentials.NewStaticV4(o.AccessKey, o.SecretKey, ""), "objectStoreAccessKey and objectStoreSecretKey", nil
	case o.CredentialsFile != "":
		file := &credentials.FileAWSCredentials{Filename: o.CredentialsFile}
		keys := &renewing{Provider: file, pause: keyFilePause, explain: o.explainFile}
		return credentials.New(keys), "the keys in objectStoreCredentialsFile", nil
	case o.TokenFile != "":
		endpoint, err := ParseEndpoint(o.STSEndpoint)
		if err != nil {
			return nil, "", fmt.Errorf("objectStoreStsEndpoint: %w", err)
		}
		sts := &credentials.STSWebIdentity{
			Client: &http.Client{
				Transport: transport,
				Timeout:   stsTimeout,
				// The token is for the configured server only.
				CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
			},
			STSEndpoint:         endpoint.String(),
			RoleARN:             o.RoleARN,
			GetWebIDTokenExpiry: o.readToken,
		}
		keys := &renewing{Provider: sts, pause: stsPause, explain: o.explainSTS}
		return credentials.New(keys), "the keys of objectStoreRoleArn", nil
	}
	return credentials.NewEnvAWS(), "objectStoreAccessKey and objectStoreSecretKey, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", nil
}

func (o *S3Options) readToken() (*credentials.WebIdentityToken, error) {
	token, err := os.ReadFile(o.TokenFile)
	return &credentials.WebIdentityToken{Token: strings.TrimSpace(string(token))}, err
}

// explainFile omits the text of the parser, which may quote a secret.
func (o *S3Options) explainFile(err error) error {
	if unreadable, ok := errors.AsType[*fs.PathError](err); ok {
		return settingError(unreadable.Error() + ": correct objectStoreCredentialsFile")
	}
	return settingError("objectStoreCredentialsFile " + o.CredentialsFile +
		" has no keys: give it a section [default], or that of AWS_PROFILE, with aws_access_key_id and aws_secret_access_key")
}

// explainSTS omits the text of the server, which may quote the token.
func (o *S3Options) explainSTS(err error) error {
	if unreadable, ok := errors.AsType[*fs.PathError](err); ok {
		return settingError(unreadable.Error() + ": correct objectStoreWebIdentityTokenFile")
	}
	if rejected, ok := errors.AsType[credentials.ErrorResponse](err); ok {
		return fmt.Errorf("%s rejects the web identity with %.60q: check objectStoreWebIdentityTokenFile and objectStoreRoleArn",
			o.STSEndpoint, rejected.STSError.Code)
	}
	return fmt.Errorf("no keys from %s: %.200s: check objectStoreStsEndpoint and the network", o.STSEndpoint, err.Error())
}

// renewing keeps the last keys of a provider while they are valid and their renewal fails: a file may be half written,
// or a server away. [credentials.Credentials] serialises the calls.
type renewing struct {
	credentials.Provider
	pause   time.Duration
	explain func(error) error

	last  credentials.Value
	tried time.Time
}

func (r *renewing) valid() bool {
	return r.last.AccessKeyID != "" && (r.last.Expiration.IsZero() || time.Until(r.last.Expiration) > time.Second)
}

func (r *renewing) IsExpired() bool {
	due := r.last.Expiration.IsZero() || r.Provider.IsExpired()
	return !r.valid() || due && time.Since(r.tried) >= r.pause
}

func (r *renewing) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	keys, err := r.Provider.RetrieveWithCredContext(cc)
	r.tried = time.Now()
	if err == nil && (keys.AccessKeyID == "" || keys.SecretAccessKey == "") {
		err = errors.New("they are empty") // requests would go out unsigned
	}
	switch {
	case err == nil:
		r.last = keys
	case !r.valid():
		return credentials.Value{}, r.explain(err)
	}
	return r.last, nil
}
