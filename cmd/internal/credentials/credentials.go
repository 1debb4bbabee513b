// Package credentials reads the access key and the secret key that programs sign their requests with.
package credentials

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"regexp"

	"rmq/auth"
	"rmq/cmd/internal/yamldocs"
	"rmq/internal/base/config"
)

// Usage is the help text of the flag that names the file.
const Usage = "`file` with accessKey and secretKey to sign requests with " +
	"(default conf/tools.yml in ROCKETMQ_HOME, or beside bin)"

// fullWidthColon matches a key and the colon that a Chinese keyboard types after it.
var fullWidthColon = regexp.MustCompile(`(?m)^(\s*\w+)\s*：`)

// Load reads a file in the format of Apache's conf/tools.yml. If name is "", it reads that of the installation, which
// may be missing or empty.
func Load(name string) (auth.Credentials, error) {
	home := config.Installation()
	optional := name == ""
	if optional {
		if home == "" {
			return auth.Credentials{}, nil
		}
		name = filepath.Join(home, "conf", "tools.yml")
	}

	text, err := config.ReadText(name, config.HashComments)
	if optional && errors.Is(err, fs.ErrNotExist) {
		return auth.Credentials{}, nil
	}
	if err != nil {
		return auth.Credentials{}, fmt.Errorf("credentials: %w", err)
	}

	var keys struct {
		AccessKey     string `yaml:"accessKey"`
		SecretKey     string `yaml:"secretKey"`
		SecurityToken string `yaml:"securityToken"`
	}
	const form = "write the lines accessKey: NAME and secretKey: PASSWORD"
	text = fullWidthColon.ReplaceAll(text, []byte("$1: "))
	// Drop the parser's error: it names Go types, and may contain the password.
	if yamldocs.One(text, &keys) != nil {
		return auth.Credentials{}, fmt.Errorf("credentials: %s cannot be read: %s", name, form)
	}

	switch {
	case optional && keys.AccessKey == "" && keys.SecretKey == "":
		return auth.Credentials{}, nil
	case keys.AccessKey == "":
		return auth.Credentials{}, fmt.Errorf("credentials: %s has no %s: %s", name, "accessKey", form)
	case keys.SecretKey == "":
		return auth.Credentials{}, fmt.Errorf("credentials: %s has no %s: %s", name, "secretKey", form)
	}
	return auth.Credentials(keys), nil
}
