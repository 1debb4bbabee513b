// Package auth has the credentials with which a client signs its requests.
package auth

// Credentials sign requests: they are the name and the password of a user.
type Credentials struct {
	AccessKey     string `json:"accessKey"`
	SecretKey     string `json:"secretKey"`
	SecurityToken string `json:"securityToken,omitempty"`
}
