#!/bin/sh
# A command for `tierq work` that prints its job, and stops the runner.
cat
echo
kill "$PPID"
