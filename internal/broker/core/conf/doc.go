// Package conf has the configuration of a broker.
//
// # Files
//
//	config configdefaults implied rules
//		the keys, their review and their defaults; defaults that other keys change; the limits of the review, for the help
//	config_keys rocksdb
//		keys of Apache that have no effect here; stores that keep state in RocksDB
//	config_replication config_store config_tier external exporter tls
//		replication; paths and addresses; the bucket; clients on another network; the port for metrics; certificates
//	advertised localip audience
//		addresses at which others cannot reach the broker; the one that it advertises by default; those that it serves
package conf
