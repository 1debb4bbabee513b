//go:build k8s

// Command s3 serves buckets from memory over TLS, in a pod of the tests. Its arguments are the files of certificate and key.
package main

import (
	"log"
	"net/http"
	"os"
	"time"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
)

func main() {
	buckets := gofakes3.New(s3mem.New(), gofakes3.WithAutoBucket(true))
	server := &http.Server{Addr: ":8443", Handler: buckets.Server(), ReadHeaderTimeout: time.Minute}
	log.Fatal(server.ListenAndServeTLS(os.Args[1], os.Args[2]))
}
