#!/bin/sh
# One job of the drill, for tierq work. See goDrill.
IFS='" ' read -r _ name seconds key _
if [ -e "$DRILL_LIMITS/$key" ]; then
	echo "held $name"
	exit 75
fi
echo "started $name"
sleep "$seconds" && echo "done $name"
