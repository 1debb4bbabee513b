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
func (o *S3Options) keys(transport http.RoundTripper) (_ credentials.Provider, source string, _ error) {
	switch {
	case o.AccessKey != "":
		keys := credentials.Value{AccessKeyID: o.AccessKey, SecretAccessKey: o.SecretKey, SignerType: credentials.SignatureV4}
		return &credentials.Static{Value: keys}, "objectStoreAccessKey and objectStoreSecretKey", nil
	case o.CredentialsFile != "":
		file := &credentials.FileAWSCredentials{Filename: o.CredentialsFile}
		keys := &renewing{source: file, pause: keyFilePause, explain: o.explainFile}
		return keys, "the keys in objectStoreCredentialsFile", nil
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
		keys := &renewing{source: sts, pause: stsPause, explain: o.explainSTS}
		return keys, "the keys of objectStoreRoleArn", nil
	}
	return &credentials.EnvAWS{}, "objectStoreAccessKey and objectStoreSecretKey, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", nil
}

func (o *S3Options) readToken() (*credentials.WebIdentityToken, error) {
	text, err := os.ReadFile(o.TokenFile)
	token := strings.TrimSpace(string(text))
	if err == nil && token == "" {
		err = &fs.PathError{Op: "read", Path: o.TokenFile, Err: errors.New("the file is empty")}
	}
	return &credentials.WebIdentityToken{Token: token}, err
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
		code := rejected.STSError.Code
		text := fmt.Sprintf("%s rejects the web identity with %.60q: check objectStoreWebIdentityTokenFile and objectStoreRoleArn",
			o.STSEndpoint, code)
		if code == "AccessDenied" || code == "InvalidIdentityToken" || code == "ValidationError" {
			return settingError(text)
		}
		return errors.New(text)
	}
	return fmt.Errorf("no keys from %s: %.200s: check objectStoreStsEndpoint and the network", o.STSEndpoint, err.Error())
}
