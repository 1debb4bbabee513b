package conf

import (
	"io/fs"
	"path"
	"slices"
	"strings"
	"time"

	"rmq/internal/base/config"
	"rmq/internal/disk/objectstore"
)

// TierDisabled is the tieredStorageLevel of a store that goes on without its bucket.
const TierDisabled = "DISABLE"

// encryptions are the values of objectStoreEncryption.
var encryptions = []string{"", "AES256", "aws:kms"}

// HasBucket reports whether a bucket, or a directory in its place, is named.
func (c *Config) HasBucket() bool {
	return c.ObjectStoreEndpoint != "" || c.TierPath != ""
}

// Tiered reports whether the log is uploaded and read from a bucket.
func (c *Config) Tiered() bool {
	return c.HasBucket() && c.TierLevel != TierDisabled
}

// DefaultRetention returns the time for which topics without a retention of their own are kept.
func (c *Config) DefaultRetention() time.Duration {
	if c.Tiered() {
		return max(c.TierReservedTime, c.FileReservedTime)
	}
	return c.FileReservedTime
}

// BucketPrefix returns the directory of this broker in its bucket, with a slash at its end.
func (c *Config) BucketPrefix() string {
	return path.Join(c.ObjectStorePrefix, c.BrokerClusterName, c.BrokerName) + "/"
}

// reviewBucketAccess checks the source of the bucket's credentials, and its encryption.
func (c *Config) reviewBucketAccess(r *config.Review) {
	r.Absolute("objectStoreCredentialsFile", &c.ObjectStoreCredentialsFile)
	r.Absolute("objectStoreWebIdentityTokenFile", &c.ObjectStoreTokenFile)
	switch {
	case c.ObjectStoreCredentialsFile != "" && c.ObjectStoreAccessKey != "":
		r.Refuse("objectStoreCredentialsFile", "objectStoreAccessKey is set too: use one of them")
	case c.ObjectStoreTokenFile == "":
		if c.ObjectStoreSTSEndpoint+c.ObjectStoreRoleARN != "" {
			r.Refuse("objectStoreWebIdentityTokenFile", "objectStoreStsEndpoint or objectStoreRoleArn is set: name the file with the token")
		}
	case c.ObjectStoreCredentialsFile+c.ObjectStoreAccessKey != "":
		r.Refuse("objectStoreWebIdentityTokenFile", "objectStoreAccessKey or objectStoreCredentialsFile is set too: use one of them")
	default:
		if _, err := objectstore.ParseEndpoint(c.ObjectStoreSTSEndpoint); err != nil {
			r.Refuse("objectStoreStsEndpoint", "a web identity needs the token service: "+err.Error())
		}
	}

	switch {
	case !slices.Contains(encryptions, c.ObjectStoreEncryption):
		r.Refuse("objectStoreEncryption", "use AES256 or aws:kms, or nothing for the default of the bucket")
	case c.ObjectStoreEncryption != "aws:kms" && c.ObjectStoreKMSKeyID != "":
		r.Refuse("objectStoreKmsKeyId", "it would not be used: set objectStoreEncryption=aws:kms")
	}
}

// reviewTier checks the keys of the bucket.
func (c *Config) reviewTier(r *config.Review) {
	r.Absolute("tieredStoreFilePath", &c.TierPath)
	c.reviewBucketAccess(r)
	switch {
	case c.ObjectStoreEndpoint == "":
		keys := c.ObjectStoreAccessKey + c.ObjectStoreSecretKey + c.ObjectStoreCredentialsFile + c.ObjectStoreTokenFile
		if c.ObjectStoreBucket+c.ObjectStoreRegion+c.ObjectStoreEncryption+keys != "" {
			r.Refuse("objectStoreEndpoint", "other objectStore keys are set, and nothing would be uploaded: name the server, or remove them")
		}
	case c.TierPath != "":
		r.Refuse("tieredStoreFilePath", "objectStoreEndpoint is set too: use one of them")
	case c.ObjectStoreBucket == "":
		r.Refuse("objectStoreBucket", "objectStoreEndpoint is set: name an existing bucket")
	case (c.ObjectStoreAccessKey == "") != (c.ObjectStoreSecretKey == ""):
		r.Refuse("objectStoreSecretKey",
			"set it together with objectStoreAccessKey, or neither for AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	default:
		if _, err := objectstore.ParseEndpoint(c.ObjectStoreEndpoint); err != nil {
			r.Refuse("objectStoreEndpoint", err.Error())
		}
		if strings.ContainsAny(c.ObjectStoreBucket, "/:") {
			r.Refuse("objectStoreBucket", "use only the name of the bucket, and objectStorePrefix for a path in it")
		}
	}
	if !c.HasBucket() {
		return
	}

	if c.ObjectStorePrefix != "" && !fs.ValidPath(path.Clean(c.ObjectStorePrefix)) {
		r.Refuse("objectStorePrefix", "use a relative path such as rmq/production")
	}
	for key, name := range map[string]string{"brokerClusterName": c.BrokerClusterName, "brokerName": c.BrokerName} {
		if name == "." || name == ".." {
			r.Refuse(key, "it is a directory in the bucket: use another name")
		}
	}
	if strings.HasPrefix(c.TierPath+"/", c.StorePathRootDir+"/") {
		r.Note("tieredStoreFilePath", "it is inside storePathRootDir, so it shares that disk and is lost with it")
	}
	if c.TierReservedTime < c.FileReservedTime && c.TierReservedTime != DefaultConfig().TierReservedTime {
		r.Note("tieredStoreFileReservedTime", "it counts as fileReservedTime, which is longer")
	}
	if c.TierLevel == "NOT_IN_MEM" || c.TierLevel == "FORCE" {
		r.Note("tieredStorageLevel", "it counts as NOT_IN_DISK: messages that the disk has are read from there")
	}
}
