package keyhelp

var logKeys = group{"Logging", []text{
	{
		key:     "logFile",
		syntax:  "path",
		meaning: "File for the server's log. It rotates by size and is reopened on SIGHUP. Empty: standard output.",
	},
	{
		key:     "logLevel",
		meaning: "Lowest severity that is logged.",
	},
	{
		key:     "logFormat",
		meaning: "Format of log lines.",
	},
	{
		key:     "logMaxSize",
		meaning: "Size at which `logFile` is rotated.",
	},
	{
		key:     "logMaxFiles",
		unit:    "files",
		meaning: "Number of rotated log files to keep. The one that ends in `.1` is the newest.",
	},
}}

var httpKeys = group{"Console and health checks", []text{
	{
		key:      "httpPort",
		unit:     "TCP port",
		computed: "`listenPort` + 7",
		meaning:  "Port for the console, metrics, health checks and profiles. 0: no HTTP port.",
	},
	{
		key:      "httpAddress",
		syntax:   "IP address or host name",
		computed: "loopback; empty if `httpPort` is set",
		meaning:  "Address on which `httpPort` listens. Empty: all addresses.",
	},
	{
		key:    "consolePasswordFile",
		syntax: "path",
		meaning: "File with a line `name:password` for each operator, who may do everything in the console. " +
			"Empty: it serves the brokers' users, or without those only its own host.",
	},
}}

var connectionKeys = group{"Connection limits", []text{
	{
		key:     "serverChannelMaxIdleTimeSeconds",
		meaning: "Idle time after which a remoting connection is closed.",
	},
	{
		key:     "frameMaxLength",
		meaning: "Largest remoting request, header included. A larger one closes the connection.",
	},
	{
		key:     "maxConnectionsPerAddress",
		unit:    "connections",
		meaning: "Limit of open connections from one IP address. Further ones are closed. 0: no limit.",
	},
	{
		key:  "maxRequestsPerSecond",
		unit: "requests/s",
		meaning: "Rate limit for each user, or for each IP address without authentication. " +
			"Requests above it get `SYSTEM_BUSY`. " +
			"0: no limit.",
	},
}}

var consoleTLSKeys = group{"TLS for the connections of the console", []text{
	{
		key:     "tls.client.certPath",
		syntax:  "path",
		meaning: "PEM file with the certificate that the console presents to nodes. Empty: `tls.server.certPath`.",
	},
	clientKeyPath,
	clientKeyPassword,
	{
		key:     "tls.client.trustCertPath",
		syntax:  "path",
		meaning: "PEM file with the CAs of the nodes' certificates. Empty: `tls.server.trustCertPath`.",
	},
	{
		key:     "tls.client.authServer",
		meaning: "Without either file of CAs, verify certificate and host name against the system's CAs.",
	},
}}

var serverTLSKeys = group{"TLS for incoming connections", []text{
	{
		key:     "tls.server.mode",
		meaning: "`disabled` accepts only plaintext, `enforcing` only TLS, and `permissive` both on the same port.",
	},
	{
		key:    "tls.config.file",
		syntax: "path",
		meaning: "Property file with further TLS keys, which all other sources override. " +
			"The default file need not exist. " +
			"Empty: no file is read.",
	},
	{
		key: "tls.test.mode.enable",
		meaning: "Use a self-signed certificate if `tls.server.certPath` is empty. " +
			"With `false`, TLS needs a certificate file.",
	},
	{
		key:     "tls.server.certPath",
		syntax:  "path",
		meaning: "PEM file with the server's certificate chain. Empty: see `tls.test.mode.enable`.",
	},
	{
		key:     "tls.server.keyPath",
		syntax:  "path",
		meaning: "PEM file with the private key for `tls.server.certPath`.",
	},
	{
		key:     "tls.server.keyPassword",
		syntax:  "text",
		meaning: "Password of an encrypted PKCS #8 key in `tls.server.keyPath`.",
	},
	{
		key:     "tls.server.trustCertPath",
		syntax:  "path",
		meaning: "PEM file with the CAs against which client certificates are verified.",
	},
	{
		key: "tls.server.need.client.auth",
		meaning: "Whether TLS clients must present a certificate (mutual TLS). " +
			"`optional` and `require` need `tls.server.certPath`. " +
			"`require` always verifies the certificate, and needs `tls.server.mode=enforcing` and " +
			"`tls.server.trustCertPath` or `tls.server.authClient`.",
	},
	{
		key: "tls.server.authClient",
		meaning: "Verify client certificates even if `tls.server.trustCertPath` is empty, then against the system's CAs. " +
			"Needs `tls.server.need.client.auth`.",
	},
	{
		key:     "tls.protocols",
		syntax:  "`TLSv1.3` or `TLSv1.2,TLSv1.3`",
		meaning: "`TLSv1.3` rejects clients of TLS 1.2. TLS 1.3 is always offered, and versions before 1.2 never. Empty: 1.2 and 1.3.",
	},
	{
		key:    "tls.ciphers",
		syntax: "IANA or OpenSSL names, separated by `,` or `:`",
		meaning: "Cipher suites that TLS 1.2 may use. " +
			"Insecure ones are never used, and those of TLS 1.3 are fixed. Empty: all secure ones. " +
			"If it names none that is supported: ECDHE with AES-256-GCM.",
	},
}}

var accessKeys = group{"Access control", []text{
	{
		key: "authenticationEnabled",
		meaning: "Require that requests are signed by a known user. " +
			"Name servers and replicated brokers then need `innerClientAuthenticationCredentials`.",
	},
	{
		key:     "authorizationEnabled",
		meaning: "Check each request against the ACL policies of its user. Needs `authenticationEnabled=true`.",
	},
	{
		key:     "initAuthenticationUser",
		syntax:  "`{\"username\":\"NAME\",\"password\":\"PASSWORD\"}`",
		meaning: "Super user to create when the server starts without one. Remove the key afterwards.",
	},
	{
		key:     "authenticationWhitelist",
		syntax:  "request codes or names, separated by `,`",
		meaning: "Requests that need no signature.",
	},
	{
		key:     "authorizationWhitelist",
		syntax:  "request codes or names, separated by `,`",
		meaning: "Requests that every authenticated user may send, regardless of policies.",
	},
	{
		key:    "innerClientAuthenticationCredentials",
		syntax: "`{\"accessKey\":\"NAME\",\"secretKey\":\"PASSWORD\"}`",
		meaning: "Node secret with which brokers and name servers authenticate each other, the same on all. " +
			"Empty: nodes are not authenticated.",
	},
	{
		key:    "formerNodeCredentials",
		syntax: "`{\"accessKey\":\"NAME\",\"secretKey\":\"PASSWORD\"}` or `none`",
		meaning: "Second node secret that is accepted while you rotate `innerClientAuthenticationCredentials`. " +
			"`none` also accepts nodes without a secret.",
	},
	{
		key:    "anonymousAdminFrom",
		syntax: "IP addresses, CIDR networks or `*`, separated by `;`",
		meaning: "Further hosts that may make administrative changes while authentication is off. " +
			"Empty: only this host and authenticated nodes.",
	},
	{
		key:    "anonymousClientsFrom",
		syntax: "IP addresses, CIDR networks, `*`, `private` or `local`, separated by `;`",
		meaning: "Networks, beside private ones, that are served while authentication is off. `local` leaves the private ones out. " +
			"If it is not set, a written `bindAddress`, `externalAddress` or public `brokerIP1` admits all.",
	},
}}

var processKeys = group{"Process", []text{
	{
		key:      "rocketmqHome",
		syntax:   "path",
		computed: "`$ROCKETMQ_HOME`",
		meaning: "Installation directory. " +
			"The pid file for `mqshutdown` goes into its subdirectory `run`. " +
			"Empty: into `~/.rmq/run`, and into `run` beside `bin` and `conf`.",
	},
	{
		key:    "configBlackList",
		syntax: "keys, separated by `;`",
		meaning: "Keys that admin requests must not change at run time. " +
			"Those of the default stay protected even if left out.",
	},
}}

// These mean the same for a broker and for the console of a name server.
var (
	clientKeyPath = text{
		key:     "tls.client.keyPath",
		syntax:  "path",
		meaning: "PEM file with the private key for `tls.client.certPath`.",
	}
	clientKeyPassword = text{
		key:     "tls.client.keyPassword",
		syntax:  "text",
		meaning: "Password of an encrypted PKCS #8 key in `tls.client.keyPath`.",
	}
)
