package witness

import _ "github.com/tierq/tierq/queue/stdlog" // undoes what the Raft engine does to the standard logger
