package harness

import "rmq/internal/lab/ledger"

// Auditor judges the messages that a system has stored: [Session.Verify] passes each of them to it.
type Auditor = ledger.Auditor
