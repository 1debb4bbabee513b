package keyhelp

var fileKeys = group{"Store files", []text{
	{
		key:      "storePathRootDir",
		syntax:   "path",
		computed: "`~/store`",
		meaning: "Directory for messages and metadata. " +
			"A raft member keeps everything in its subdirectory `raft-ID`, and ignores the other store paths.",
	},
	{
		key:      "storePathCommitLog",
		syntax:   "path",
		computed: "`commitlog` in `storePathRootDir`",
		meaning:  "Directory of the commit log. Unlike Apache, rmq rejects a list of directories.",
	},
	{
		key:      "storePathConsumeQueue",
		syntax:   "path",
		computed: "`consumequeue` in `storePathRootDir`",
		meaning:  "Directory of the consume queues. Apache 4.9 and 5.x always use the default.",
	},
	{
		key:      "storePathIndex",
		syntax:   "path",
		computed: "`index` in `storePathRootDir`",
		meaning:  "Directory of the message key index. Apache 4.9 and 5.x always use the default.",
	},
	{
		key:      "storeCheckpoint",
		syntax:   "path",
		computed: "`checkpoint` in `storePathRootDir`",
		meaning:  "Checkpoint file. Another path is ignored with a warning: the file cannot be moved, as in Apache.",
	},
	{
		key:      "abortFile",
		syntax:   "path",
		computed: "`abort` in `storePathRootDir`",
		meaning: "File that marks an unclean shutdown. " +
			"Another path is ignored with a warning: the file cannot be moved, as in Apache.",
	},
	{
		key:     "mappedFileSizeCommitLog",
		meaning: "Size of a commit log segment. A message must fit into one. It cannot change for an existing store.",
	},
	{
		key: "mappedFileSizeConsumeQueue",
		meaning: "Size of a consume queue file, rounded up to whole entries of 20 bytes. " +
			"It cannot change for an existing store.",
	},
	{
		key: "messageIndexEnable",
		meaning: "Index messages for queries by key. " +
			"Keep it on with transactions, or a crash can deliver a committed message twice.",
	},
	{
		key:     "maxHashSlotNum",
		unit:    "slots",
		meaning: "Hash slots in each index file, of 4 bytes each. It cannot change for an existing store.",
	},
	{
		key:     "maxIndexNum",
		unit:    "entries",
		meaning: "Capacity of each index file, at 20 bytes an entry. It cannot change for an existing store.",
	},
	{
		key:     "scrubEnable",
		meaning: "Verify stored data in the background, to find corruption before a consumer does.",
	},
	{
		key:  "scrubBytesPerSecond",
		unit: "bytes/s",
		meaning: "Read rate limit of the scrubber. " +
			"0: 8 MiB/s, or 1 MiB/s while messages arrive, and faster if a pass would take over a " +
			"third of `fileReservedTime`.",
	},
	{
		key: "resetStoreTime",
		meaning: "Take store timestamps from the clock even if the last stored message is over a minute ahead of it. " +
			"Set it for one start, after you correct a clock that was ahead.",
	},
}}

var flushKeys = group{"Flush, I/O and memory", []text{
	{
		key: "flushDiskType",
		meaning: "When a send is acknowledged: with `ASYNC_FLUSH` once it is in the page cache, with " +
			"`SYNC_FLUSH` once it is on disk.",
	},
	{
		key: "writeMode",
		meaning: "How the commit log is written. " +
			"`pwrite` uses write calls, `mmap` a memory mapping, and `mmap-warmed` a mapping whose " +
			"pages are loaded in advance. " +
			"`direct` bypasses the page cache (`O_DIRECT`, Linux only). " +
			"Windows has only `pwrite`.",
	},
	{
		key: "readMode",
		meaning: "How commit log files are read: `mmap` uses memory mappings, and `pread` read calls. " +
			"Windows always uses `pread`.",
	},
	{
		key:     "flushIntervalCommitLog",
		meaning: "Interval between background flushes of the commit log, with `ASYNC_FLUSH`.",
	},
	{
		key:     "flushCommitLogLeastPages",
		unit:    "pages of 4 KiB",
		meaning: "Unflushed data below which a background flush is skipped. 0 counts as 1.",
	},
	{
		key:     "flushCommitLogThoroughInterval",
		meaning: "Time since the last flush after which a background flush ignores `flushCommitLogLeastPages`.",
	},
	{
		key: "flushConsumeQueueThoroughInterval",
		meaning: "Interval between checkpoints, which flush consume queues and the index. " +
			"Crash recovery replays the commit log from the last checkpoint.",
	},
	{
		key: "syncFlushTimeout",
		meaning: "Time that a send waits for the disk. " +
			"After it, the response reports a timeout, and the message may still be stored. " +
			"Keep it below the client's timeout, which is 3000 ms in Apache's clients.",
	},
	{
		key: "maxUnflushedBytes",
		meaning: "Limit of commit log data that is not yet on disk, and so the most that a power cut loses with `ASYNC_FLUSH`. " +
			"Writes slow down from half of it. " +
			"It is capped by its share of the memory limit.",
	},
	{
		key: "memoryLimit",
		meaning: "Memory budget from which the broker sizes its buffers, caches and heap. " +
			"A lower limit of the container (cgroup) or of `GOMEMLIMIT` wins. 0: only those apply.",
	},
	{
		key:     "syncDelayMicros",
		unit:    "microseconds",
		meaning: "Delay added to every disk sync, to simulate a slower disk in benchmarks. 0: no delay.",
	},
}}

var retentionKeys = group{"Retention", []text{
	{
		key:     "fileReservedTime",
		meaning: "Retention time on the local disk. Older commit log segments expire, whether they were consumed or not.",
	},
	{
		key: "fileReservedSize",
		meaning: "Amount of commit log to retain. " +
			"Segments beyond it are deleted at any age, with their unread and timed messages. " +
			"0: no limit.",
	},
	{
		key:     "deleteWhen",
		syntax:  "hours of the day, separated by `;`",
		meaning: "Hours, in local time, during which expired segments are deleted. Empty: the default.",
	},
	{
		key:     "diskMaxUsedSpaceRatio",
		unit:    "percent",
		meaning: "Disk usage above which expired segments are deleted without waiting for `deleteWhen`.",
	},
	{
		key:     "diskSpaceCleanForciblyRatio",
		unit:    "percent",
		meaning: "Disk usage above which the oldest segments are deleted before they expire. See `cleanUnconsumedEnable`.",
	},
	{
		key:     "diskSpaceWarningLevelRatio",
		unit:    "percent",
		meaning: "Disk usage above which sends are rejected. Reads continue.",
	},
	{
		key: "cleanFileForciblyEnable",
		meaning: "Delete segments before they expire if the disk is nearly full. " +
			"With `false`, they are kept, and sends are rejected at `diskSpaceWarningLevelRatio`.",
	},
	{
		key: "cleanUnconsumedEnable",
		meaning: "Let such early deletion take messages that are still to be consumed or delivered. " +
			"If not set, it is `true` where `cleanFileForciblyEnable=true` or `diskSpaceCleanForciblyRatio` is written.",
	},
	{
		key:     "cleanResourceInterval",
		meaning: "Interval between checks of retention and disk usage.",
	},
	{
		key:     "deleteCommitLogFilesInterval",
		meaning: "Pause between the deletions of two segments.",
	},
	{
		key:     "deleteFileBatchMax",
		unit:    "segments",
		meaning: "Limit of segments that one retention check deletes.",
	},
}}

var tierKeys = group{"Tiered storage", []text{
	{
		key:    "objectStoreEndpoint",
		syntax: "`https://HOST` or `http://HOST:PORT`",
		meaning: "S3-compatible server to which the commit log is uploaded. " +
			"Empty: no tiered storage, unless `tieredStoreFilePath` is set.",
	},
	{
		key:     "objectStoreBucket",
		syntax:  "name",
		meaning: "Bucket at `objectStoreEndpoint`. It must exist.",
	},
	{
		key:     "objectStorePrefix",
		syntax:  "relative path",
		meaning: "Prefix of object names: they begin with `PREFIX/CLUSTER/BROKER-NAME/`.",
	},
	{
		key:     "objectStoreRegion",
		syntax:  "name",
		meaning: "Region for signing requests. Empty: the region in an Amazon endpoint, else `us-east-1`.",
	},
	{
		key: "objectStoreAddressing",
		meaning: "Whether the bucket's name goes into the `host` or the `path` of a URL. " +
			"`auto` uses `host` for S3, OSS and COS, else `path`.",
	},
	{
		key:    "objectStoreAccessKey",
		syntax: "text",
		meaning: "Access key for the bucket. " +
			"If no key gives credentials, `$AWS_ACCESS_KEY_ID` and `$AWS_SECRET_ACCESS_KEY` are used.",
	},
	{
		key:     "objectStoreSecretKey",
		syntax:  "text",
		meaning: "Secret key for `objectStoreAccessKey`. Set both or neither.",
	},
	{
		key:    "objectStoreCredentialsFile",
		syntax: "path",
		meaning: "File in the format of `~/.aws/credentials`, instead of `objectStoreAccessKey`. " +
			"Changes to it apply without a restart.",
	},
	{
		key:    "objectStoreWebIdentityTokenFile",
		syntax: "path",
		meaning: "File with a web identity token that is exchanged for temporary credentials, instead of other credentials. " +
			"Needs `objectStoreStsEndpoint`.",
	},
	{
		key:     "objectStoreStsEndpoint",
		syntax:  "`https://HOST` or `http://HOST:PORT`",
		meaning: "Security token service for `objectStoreWebIdentityTokenFile`.",
	},
	{
		key:     "objectStoreRoleArn",
		syntax:  "ARN",
		meaning: "Role to assume with `objectStoreWebIdentityTokenFile`.",
	},
	{
		key:     "objectStoreEncryption",
		meaning: "Server-side encryption of uploaded objects. Empty: the bucket's default.",
	},
	{
		key:     "objectStoreKmsKeyId",
		syntax:  "text",
		meaning: "KMS key, with `objectStoreEncryption=aws:kms`. Empty: the server's default key.",
	},
	{
		key:     "objectStoreUploads",
		unit:    "uploads",
		meaning: "Number of concurrent uploads. Raise it if `rmq_tier_behind_bytes` grows under load.",
	},
	{
		key:     "tieredStoreFilePath",
		syntax:  "path",
		meaning: "Directory to use instead of a bucket. All replicas must see the same files in it.",
	},
	{
		key: "tieredStorageLevel",
		meaning: "`NOT_IN_DISK` reads messages from the bucket once the disk no longer has them. " +
			"Unlike in Apache, `NOT_IN_MEM` and `FORCE` do the same. " +
			"`DISABLE` stops uploads and reads, and consumers of messages in the bucket wait.",
	},
	{
		key: "tieredStoreFileReservedTime",
		meaning: "Retention time in the bucket, for topics without the attribute `reserve.time`. " +
			"If `fileReservedTime` is longer, that applies.",
	},
	{
		key: "tieredStoreGroupCommitSize",
		meaning: "Amount of commit log in one upload, which is held in memory. " +
			"All uploads together are capped by their share of the memory limit.",
	},
	{
		key:     "tieredStoreGroupCommitTimeout",
		meaning: "Time after which new messages and metadata are uploaded, so that a restore from the bucket includes them.",
	},
	{
		key: "tieredStoreCacheSize",
		meaning: "Size of the cache for reads from the bucket. " +
			"It can take twice as much memory. " +
			"It is capped by its share of the memory limit.",
	},
}}
