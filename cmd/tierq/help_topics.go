package main

const rootHelp = `TierQ is a replicated message queue. A fleet (cluster) of hosts (brokers) stores the queues.
Consumers receive messages in groups. A message's address is its offset in its partition.`

// A heading of `tierq --help` lists commands of the first level, the most used first.
type heading struct{ title, commands string }

var headings = []heading{
	{"Messages", "send receive work settle job browse message dead delayed schedule lookup"},
	{"Queues and tenants", "queue group apply export tenant token"},
	{"Run hosts", "dev init serve witness config host rebalance replicate"},
	{"Monitor, back up and repair", "status doctor events trail snapshot leader shard wal bench"},
	{"About tierq", "help errors completion version"},
}

// examples has the examples of the daily commands, by the command's path. Their lines are not wrapped.
var examples = map[string]string{
	"": `
tierq dev                     # a local fleet; continue in another shell
tierq queue create orders
tierq send orders hello
tierq receive orders --ack`,

	"send": `
tierq send orders hello
tierq send orders '{"id":7}' --key customer-1 --header kind=invoice
tierq send orders reminder --delay 1h --dedup-id reminder-7
seq 100 | tierq send orders --lines`,
	"receive": `
tierq receive orders --group billing --ack
tierq receive orders billing --ack                    # the same
tierq receive orders --group billing --follow --ack   # until Ctrl-C
tierq receive orders --group billing --json           # prints the receipt`,
	"work": `
tierq work mail --group senders --concurrency 8 -- python send.py
tierq work mail --group senders --url http://127.0.0.1:3000/jobs`,
	"settle ack": `
tierq settle ack orders "$RECEIPT" --group billing`,
	"settle nack": `
tierq settle nack orders "$RECEIPT" --group billing --delay 1m --reason busy`,
	"settle extend": `
tierq settle extend orders "$RECEIPT" --group billing --lease 5m`,
	"job": `
tierq job mail/0/17
tierq job acme/mail/0/17 --json   # in the tenant acme`,
	"browse": `
tierq browse orders
tierq browse orders --from 500 --limit 10 --json
tierq browse orders --text 1042 --since 2h
tierq browse orders --group billing --state retrying,dead`,
	"message retry": `
tierq message retry orders --group billing --state retrying
tierq message retry orders --group billing --consumer worker-7 --take-held`,
	"message remove": `
tierq message remove orders --group billing --key order-1042 --dry-run
tierq message remove orders 2:17 --group billing --take-held`,
	"message bury": `
tierq message bury orders --group billing --header v=1 --why "old format"`,
	"message cancel": `
tierq message cancel mail/0/17
tierq message cancel acme/mail/0/17 --interrupt   # also if it is running`,
	"message recover": `
tierq message recover orders --group billing --all --dry-run`,
	"message move": `
tierq message move orders --group billing --all --to-queue new --dry-run
tierq message move orders --group billing --all --to-group pay --keep-dead
tierq message move orders --group billing --state dead --to-queue repairs`,
	"message move-status": `
tierq message move-status orders
tierq message move-status orders --follow   # until the moves have ended`,
	"message move-cancel": `
tierq message move-cancel orders --group billing`,
	"dead list": `
tierq dead list orders --group billing
tierq dead list orders --group billing --reason timeout --older 1h
tierq dead list orders --group billing --moved   # in the dead-letter queue`,
	"dead redrive": `
tierq dead redrive orders --group billing --all --dry-run
tierq dead redrive orders --group billing --all --rate 50
tierq dead redrive orders 17 18 --group billing   # by address
tierq dead redrive orders --group pay --all --former-group billing`,
	"dead status": `
tierq dead status orders
tierq dead status orders --follow   # until the running redrives have ended`,
	"dead cancel": `
tierq dead cancel orders --group billing`,
	"dead purge": `
tierq dead purge orders --group billing --older 7d`,
	"schedule create": `
tierq schedule create orders nightly --cron '30 2 * * *' --zone Europe/Berlin`,
	"schedule put": `
tierq schedule put orders nightly --cron '30 2 * * *' --zone Europe/Berlin
tierq schedule put orders poll --every 5m --skip-if-pending`,
	"schedule list": `
tierq schedule list orders`,
	"delayed list": `
tierq delayed list orders`,
	"delayed reschedule": `
tierq delayed reschedule orders 17 --delay 10m`,

	"queue create": `
tierq queue create orders
tierq queue create accounts --ordering key --partitions 4
tierq queue create history --mode log --retain-age 7d`,
	"queue list": `
tierq queue list
tierq queue list --prefix order --json`,
	"queue describe": `
tierq queue describe orders`,
	"queue configure": `
tierq queue configure orders   # shows the options
tierq queue configure orders --ttl 7d --max-bytes 10GiB
tierq queue configure orders --replicas 3 --dry-run
tierq queue configure --all --replicas 2 --witnesses 1`,
	"host standby": `
tierq host standby 3
tierq host standby 3 --off`,
	"host pause-repair": `
tierq host pause-repair 2 --for 2h`,
	"queue purge": `
tierq queue purge orders --to 500   # up to this address
tierq queue purge orders --all`,
	"group create": `
tierq group create orders billing
tierq group create orders audit --start latest --lease 5m --max-attempts 10
tierq group create orders mail --dead-letter-queue orders-dlq`,
	"group configure": `
tierq group configure orders billing   # shows the options
tierq group configure orders billing --delays 30s,5m,1h`,
	"group describe": `
tierq group describe orders billing`,
	"group lag": `
tierq group lag orders
tierq group lag orders --by-partition`,
	"group explain": `
tierq group explain orders billing      # the whole group
tierq group explain orders billing 17   # the message at this address`,
	"group consumers": `
tierq group consumers orders billing --messages`,
	"group holds": `
tierq group holds orders billing`,
	"group lift": `
tierq group lift orders billing --key customer-7 --retry
tierq group lift orders billing --key customer-7 --refill
tierq group lift orders billing --all`,
	"group claim": `
tierq group claim orders billing --min-idle 10m --max 100 --release`,
	"group reset": `
tierq group reset orders billing --start earliest
tierq group reset orders billing --start time:2026-01-02T09:00:00Z`,
	"apply": `
tierq apply -f queues.yaml --dry-run
tierq apply -f queues.yaml`,
	"export": `
tierq export --short > queues.yaml`,
	"token create": `
tierq token create default --role produce,consume --file app.token
tierq token create acme --allow produce:orders --allow 'consume:mail-*'
tierq token create acme --role admin --expires 90d`,

	"dev": `
tierq dev
tierq dev --dir /tmp/tierq --api 127.0.0.1:8188 --admin 127.0.0.1:8191`,
	"init": `
tierq init --full q1.example,q2.example --witness q3.example
tierq init --full q1,q2,q3 --san queues.example      # behind a load balancer
tierq init --full localhost,localhost --witness localhost   # to try it here`,
	"init add": `
tierq init add --full q4.example`,
	"init renew": `
tierq init renew`,
	"serve": `
tierq serve --single --data /var/lib/tierq
tierq serve --config host1.yaml`,
	"doctor": `
tierq doctor
tierq doctor orders`,
	"events": `
tierq events --queue orders --event quorum`,
	"trail": `
tierq trail
tierq trail --queue acme/orders --call Purge   # who purged this queue?
tierq trail --caller deploy --since 7d --json`,
	"snapshot run": `
tierq snapshot run /var/backups/tierq --keep 14`,
	"snapshot prune": `
tierq snapshot prune /var/backups/tierq --keep 2`,
	"snapshot save": `
tierq snapshot save --all backup/monday
tierq snapshot save --all --base backup/monday backup/tuesday   # incremental`,
	"snapshot restore": `
tierq snapshot restore backup/monday --add --dry-run
tierq snapshot restore backup/monday --queue orders --as orders-old`,
}
