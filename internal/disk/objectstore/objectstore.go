// Package objectstore stores immutable objects in a bucket of S3, or in a directory.
//
// It uses only the four calls that S3, Aliyun OSS, Tencent COS and their imitations have in common, and no conditional
// writes. No call retries, except through [Retrying]: the caller knows how long it can wait.
package objectstore

import (
	"bytes"
	"context"
	"errors"
	"io"
	"iter"
	"time"
)

// Bucket is a set of objects, whose keys are paths with slashes. Safe for concurrent use.
type Bucket interface {
	// Put stores an object whole or not at all. After an error it may exist. It may read body more than once.
	Put(ctx context.Context, key string, body Body) error
	// Get returns n bytes from off on, or the whole object if n is 0. The reader ends early with [io.EOF] only if
	// the object does. No other error of it is io.EOF or [io.ErrUnexpectedEOF].
	Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error)
	// List yields the objects below dir, which ends with a slash. It ends after an error.
	List(ctx context.Context, dir string) iter.Seq2[Object, error]
	// Delete removes an object. A missing one is no error.
	Delete(ctx context.Context, key string) error
	// String names the bucket for an operator, without secrets.
	String() string
}

var (
	// ErrNotFound means that the bucket itself has reported that it lacks a key. An operator may still bring it back.
	ErrNotFound = errors.New("no such object")
	// ErrInterrupted means that a response has ended early, which shows nothing about the object.
	ErrInterrupted = errors.New("the response was interrupted")
	// ErrNoDirectory means that a [Dir] lacks even the top directory of a key, as a mount point does without its volume.
	ErrNoDirectory error = settingError("no such directory: mount it, or correct tieredStoreFilePath")
)

// Body is the content of an object.
type Body struct {
	Size int64
	Open func() io.Reader
}

// Bytes returns b as a Body.
func Bytes(b []byte) Body {
	return Body{Size: int64(len(b)), Open: func() io.Reader { return bytes.NewReader(b) }}
}

// Object is an entry of a listing.
type Object struct {
	Key      string
	Size     int64
	Modified time.Time
}
