#!/bin/sh
# One job of TestSituations, for tierq work. See goSituation.
IFS='" ' read -r _ name action _
echo "started $name $TIERQ_JOB_ATTEMPT $TIERQ_JOB_ID $TIERQ_JOB_IDEMPOTENCY_KEY"
if [ "$action" = child ] && [ ! -e "$GATE" ]; then
	sh -c 'echo child $$; exec sleep 600' || exit
fi
if [ "$action" = fail ] && [ ! -e "$GATE" ]; then
	printf 'looking for the account\nno such account\n' >&2
	exit 1
fi
until [ -e "$GATE" ]; do
	sleep 0.2
done
if [ "$action" = crash ]; then
	sleep 0.1
	kill -KILL "$PPID" # the runner, as when its container runs out of memory
fi
sleep 0.4
echo "done $name"
