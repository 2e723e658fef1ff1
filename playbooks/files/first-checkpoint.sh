# Creates the HA agent's checkpoint file $1, unless it exists. Its sequence number is the time in
# milliseconds. That exceeds all that a witness may remember of an earlier HA agent on a node of
# this name, which would otherwise look like evidence of a rollback.
create_first_checkpoint() (
	[ ! -e "$1" ] || exit 0
	umask 077
	mkdir -p "${1%/*}" && echo "$(date +%s)000 0 0 0" | dd of="$1.first" conv=fsync status=none && mv "$1.first" "$1"
)
