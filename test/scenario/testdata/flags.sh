# TestGuides runs these commands and flags, which no guide shows.

# prints TEXT ARGS... runs tierq, which must succeed and print TEXT.
prints() {
  out=$(tierq "${@:2}")
  [[ $out == *"$1"* ]]
}

# take prints the receipt of the next message.
take() {
  tierq receive flags --group g --consumer c --wait 20s --json | sed 's/.*"receipt":"\([^"]*\)".*/\1/'
}

tierq queue create flags
tierq group create flags g --lease 1h --backoff 1h --single-active-consumer
prints '"ttl_ms":2592000000' queue configure flags --ttl 720h --json
prints '"record_after_ms":500' group configure flags g --record-after 500ms --json
prints '"backoff_cap_ms":7200000' group configure flags g --backoff 2h --json
prints '"backoff_cap_ms":7200000' group configure flags g --backoff 1h --json
prints '"single_active_consumer":false' group configure flags g --single-active-consumer=false --json

prints '"address":1,' send flags one --json
tierq settle nack flags "$(take)" --group g --delay 0s # overrides the backoff of an hour
take
prints '"consumer":"c"' group consumers flags g --json
prints '"verdict":"leased"' group explain flags g 1 --partition 0 --json
prints '"attempt":3' group claim flags g --min-idle 0s --release --json
tierq settle reject flags "$(take)" --group g --reason "bad input"
prints '"body":"one"' dead list flags --group g --reason bad --json
prints '[]' dead list flags --group g --older 1h --json
prints '"matched":1' dead purge flags --group g --all --dry-run --json
prints '"redriven":1' dead redrive flags --group g 1 --json
tierq settle ack flags "$(take)" --group g

tierq send flags later --delay 2h --expect-last 1
tierq send flags sooner --delay 1h
prints '[{"address":3,' delayed list flags --limit 1 --json
[[ $out != *'"address":2,'* ]]

tierq queue create flags-dead --partitions 2 --ordering key
tierq group configure flags g --dead-letter-queue flags-dead
if out=$(tierq group create flags-dead g --dead-letter-queue flags 2>&1); then exit 1; fi
[[ $out == *'would come back'* ]]

# The options of dispatch must fit the queue's order.
prints '"unlimited_attempts":true' group configure flags g --unlimited-attempts --dead-at-receive --fair --json
[[ $out == *'"dead_at_receive":true'* && $out == *'"fair":true'* ]]
if out=$(tierq group configure flags g --key-batches 2>&1); then exit 1; fi
[[ $out == *'--key-batches needs a queue with key order'* ]]
if out=$(tierq group create flags-dead g --fair 2>&1); then exit 1; fi
[[ $out == *'--fair needs a queue without key order'* ]]

# Commands that name no partition cover all partitions.
tierq group create flags-dead g
tierq send flags-dead keyed --key customer-2 --delay 1h
prints '"partition":1' browse flags-dead --json
prints '"partition":1' leader get flags-dead --json
prints '"verdict":"delayed"' group explain flags-dead g --key customer-2 --json
prints '"unfinished":1' group lag flags-dead --json
prints '[]' dead list flags-dead --group g --json
tierq shard digest flags-dead
