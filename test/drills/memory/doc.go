// Package memory runs brokers in control groups under a mix of thousands of clients: make suite NAME=memory.
package memory
