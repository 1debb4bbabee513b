// Package seaweed runs SeaweedFS as an S3 server on loopback, for benchmarks and tests. make peer-seaweedfs installs it.
package seaweed

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"rmq/internal/disk/objectstore"
	"rmq/internal/lab/cluster"
)

// The keys that the server accepts, and its first bucket.
const (
	AccessKey = "test-access-key"
	SecretKey = "test-secret-key"
	Bucket    = "rmq"
)

// Server is a running SeaweedFS: master, volume server, filer and S3 gateway in one process.
type Server struct {
	*cluster.Process
	URL string
}

// Program returns the path of weed below the directory of the peers, or an error that says how to install it.
func Program(peers string) (string, error) {
	program := filepath.Join(peers, "seaweedfs", "bin", "weed")
	if _, err := os.Stat(program); err != nil {
		return "", fmt.Errorf("SeaweedFS is not installed in %s: %s", peers, cluster.InstallAdvice(peers, "peer-seaweedfs"))
	}
	return program, nil
}

// Start runs a server with its files in dir, and returns when its bucket takes objects. End it with Kill.
func Start(ctx context.Context, program, dir string) (*Server, error) {
	parts := []string{"master", "volume", "filer", "s3"}
	port, err := cluster.FreePorts(ctx, 2*len(parts))
	if err != nil {
		return nil, err
	}
	users := filepath.Join(dir, "users.json")
	text := fmt.Sprintf(`{"identities":[{"name":"rmq","credentials":[{"accessKey":%q,"secretKey":%q}],"actions":["Admin"]}]}`, AccessKey, SecretKey)
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(users, []byte(text), 0o600)); err != nil {
		return nil, err
	}

	// By default it binds the address of the host, and reports its usage.
	args := []string{
		"server", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false",
		"-master.volumeSizeLimitMB=1024", "-volume.max=1000", "-volume.minFreeSpace=0", "-master.raftHashicorp", "-master.electionTimeout=1s",
		"-s3", "-s3.config=" + users, "-s3.port.iceberg=0",
	}
	for i, part := range parts {
		args = append(args, fmt.Sprintf("-%s.port=%d", part, port+2*i), fmt.Sprintf("-%s.port.grpc=%d", part, port+2*i+1))
	}
	cmd := exec.CommandContext(context.WithoutCancel(ctx), program, args...)
	cmd.Dir = dir
	p, err := cluster.Launch(dir, "seaweedfs", cmd)
	if err != nil {
		return nil, err
	}
	s := &Server{Process: p, URL: "http://127.0.0.1:" + strconv.Itoa(port+2*(len(parts)-1))}
	if err := s.awaitBucket(ctx); err != nil {
		p.Kill()
		return nil, err
	}
	return s, nil
}

// awaitBucket creates the bucket, and waits for a volume to store an object in.
func (s *Server) awaitBucket(ctx context.Context) error {
	b, err := objectstore.OpenS3(objectstore.S3Options{Endpoint: s.URL, Bucket: Bucket, AccessKey: AccessKey, SecretKey: SecretKey})
	if err != nil {
		return err
	}
	err = s.Await(ctx, 2*time.Minute, func() error {
		if err := b.Create(ctx); err != nil {
			return err
		}
		// A new master takes one PUT, and then holds all others back until it is 15 s old.
		body := objectstore.Bytes([]byte(strings.Repeat("ready\n", 1<<14)))
		return errors.Join(b.Put(ctx, "first", body), b.Put(ctx, "ready", body))
	})
	return errors.Join(err, b.Close())
}

// Keys returns the lines of a broker's configuration for the bucket, which it reaches at url.
func Keys(url string) []string {
	return []string{
		"objectStoreEndpoint=" + url,
		"objectStoreBucket=" + Bucket,
		"objectStoreAccessKey=" + AccessKey,
		"objectStoreSecretKey=" + SecretKey,
	}
}
