#!/bin/sh
# Copies each host's folder to its machine over SSH, and runs the folder's script `install` there as root.
#
# usage: deploy [--package FILE.deb] [--certificates] [HOST...]
#
#   --package FILE   first install this Debian package
#   --certificates   replace only host.pem and ca.pem, after `tierq init renew`
#   HOST             a folder in hosts/; the default is all of them
#
# The SSH user must be root, or may use sudo without a password. Set the user in ~/.ssh/config, or set TIERQ_SSH to a
# command such as "ssh -l admin". A running host is never restarted, so the script names the hosts that need it.
set -eu

fail() {
	echo "deploy: $*" >&2
	exit 2
}

hosts=$(dirname "$0")/hosts package='' options=''
while [ $# -gt 0 ]; do
	case $1 in
	--package)
		[ -f "${2:-}" ] || fail "--package: \"${2:-}\" is not a file: name the .deb of TierQ"
		package=$2
		shift
		;;
	--certificates) options=$1 ;;
	-h | --help) exec sed -n '2,11s/^# \{0,1\}//p' "$0" ;;
	-*) fail "unknown option $1: see $0 --help" ;;
	*) break ;;
	esac
	shift
done
named=$#
[ $# -gt 0 ] || set -- "$hosts"/*/
for host; do
	[ -f "$hosts/$(basename -- "$host")/host.yaml" ] || fail "$host has no folder in $hosts"
done

staged=$(mktemp -d)
trap 'rm -rf "$staged"' EXIT
failed='' joined='' outdated=''
for host; do
	host=$(basename -- "$host")
	echo "== $host"
	cp -R "$hosts/$host" "$staged/$host"
	[ -z "$package" ] || cp "$package" "$staged/$host/tierq.deb"
	# shellcheck disable=SC2016 # The other machine expands these variables.
	if COPYFILE_DISABLE=1 tar -C "$staged/$host" -cf - . | ${TIERQ_SSH:-ssh} "$host" 'sh -ec '\''
		dir=$(mktemp -d)
		trap "rm -rf $dir" EXIT
		mkdir -m 700 "$dir/host"
		tar -C "$dir/host" -xof -
		[ "$(id -u)" = 0 ] || sudo="sudo -n"
		${sudo:-} sh "$dir/host/install" '"$options"\' >"$staged/.said"; then
		! grep -q '^It still runs' "$staged/.said" || outdated="$outdated $host"
		[ ! -f "$hosts/$host/join.token" ] || joined=yes
		rm -f "$hosts/$host/join.token" # It is valid only once.
	else
		failed="$failed $host"
	fi
	cat "$staged/.said"
done
[ -z "$failed" ] || {
	echo "deploy: these hosts have failed, so fix the cause above and deploy them again:$failed" >&2
	exit 1
}

[ -z "$options" ] || exit 0
if [ -n "$outdated" ]; then
	echo "The change is not in effect until you restart these hosts, one at a time:$outdated"
	exit 0
fi

# started says whether each host's service has finished its start, and otherwise prints what the host waits for.
started() {
	for host; do
		host=$(basename -- "$host")
		state=$(${TIERQ_SSH:-ssh} "$host" 'systemctl is-active tierq ||
			{ systemctl show --value --property StatusText tierq; false; }' </dev/null) ||
			{ echo "$host is $(echo "$state" | paste -s -d ' ' -)" && return 1; }
	done
}
# A new fleet forms only when all of its hosts run, so there is nothing to wait for after one of them.
if [ "$named" != 0 ] && [ -z "$joined" ]; then
	started "$@" || echo "Once all hosts run, check the fleet with: tierq doctor"
	exit 0
fi
ready() {
	started "$@" || return 1
	command -v tierq >/dev/null || return 0
	tierq queue list >/dev/null && status=$(tierq status) || return 1
	for host; do
		id=$(sed -n 's/^host: *//p' "$hosts/$(basename -- "$host")/host.yaml")
		echo "$status" | grep -Eq "^$id +[a-z]+ +yes" || { echo "$status" && return 1; }
	done
}
# shellcheck source=/dev/null
. "$hosts/../operator/env"
deadline=$(($(date +%s) + 120))
until why=$(ready "$@" 2>&1); do
	if [ "$(date +%s)" -ge "$deadline" ]; then
		echo "$why" >&2
		echo "deploy: the fleet is not ready: check the firewalls, and run journalctl -u tierq on each machine" >&2
		exit 1
	fi
	sleep 1
done
echo "The fleet is ready."
