# Runs the trial of chunk commit with the node program $1 and the mfschunkserver $2.
reason=$("$1" chunk-commit trial "$2" 2>&1) && exit
echo "durable writes do not work here: $reason" >&2
echo "fix that, or set \`chunkservers.sync_writes: no\`, with which a power cut can corrupt files" >&2
exit 1
