// Package slave is the part of replication above the log. A slave finds its master here, and copies the metadata of a
// master that does not keep it in the log. promote.go has promotions, admin_replica.go changes of members, and
// switchover.go the planned change of a master.
package slave
