// Package cmdline adds the rules for arguments and flags that all commands of the tierq program have in common.
//
// The usage line of a command, such as "list QUEUE [GROUP]", is the only declaration of its arguments. [FollowUsage]
// reads that line to count the arguments, to accept a group as an argument or as --group, and to accept a queue as
// TENANT/QUEUE. [WrapFlags] lets flags take units such as 10GiB, and choices in any case. Package main applies both
// functions to every command, so a new command needs no code for these rules.
//
// The package also suggests the right spelling for a mistyped command or flag. It never contacts a fleet.
package cmdline
