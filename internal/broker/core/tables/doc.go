// Package tables keeps metadata in the log, with copies in files. A feature registers its tables with a [Spec].
//
// # Files
//
//	tablespec tables saver tableseal rotation
//		what a table declares; writing and following; gathering changes; encryption, and a change of its secret
//	tableload tablecopies tablecut
//		how a start joins file and log; exports and their repair; all tables as of one position
//	tablefile tableorigin configfile ownfiles
//		the files below config, their checksums, and the files of this node alone
//	metalog metachanges documents
//		files as Apache has them; tables of earlier releases and of Apache's masters
package tables
