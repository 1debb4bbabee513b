// Package storetool inspects store directories that no broker has open. [Store.Dump] prints their content,
// [Store.Verify] checks that all parts agree, and [Repair] makes a sound copy of a damaged store. [Store.Live] reads
// the messages that consumers can get. [Scan] reads a time range of the log, also beside a running broker.
//
// It opens files for reading only: our own, and those of Apache RocketMQ 4.9 and 5.x, with or without DLedger. It
// shares the scanner of frames and the decoders of small files with the engine, but none of its recovery, so Verify
// gives a second opinion on queues and index. Repair has the framing replace corrupt records ([engine.Filler]), and the engine
// derive queues and index from the result ([engine.Derive]). Nothing is ever deleted because it could not be read.
//
// log.go runs the engine's scanner over the files of the log, and describes the corruption that it passes.
// verify.go drives the checks in queues.go, index.go and sums.go. A repair finds the holes in
// repairplan.go, closes them and names the loss in repairfill.go, and moves files in repaircopy.go.
// leftout.go has the evidence on which a copy may lack a record, and baddisk.go confirms the reads behind it.
package storetool
