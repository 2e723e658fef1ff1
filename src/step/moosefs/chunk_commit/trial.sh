# Runs the trial of chunk commit with the node program $1 and the mfschunkserver $2.
# It takes 135 MB. Without twice as much, it is left to the unit, which runs it in place of the old process.
if awk '$1 == "MemAvailable:" && $2 < 270000 { is_short = 1 } END { exit !is_short }' /proc/meminfo; then
  echo "little memory is available, so the library is tested when the chunkserver starts"
  exit
fi

reason=$("$1" chunk-commit trial "$2" 2>&1) && exit
echo "durable writes do not work here: $reason" >&2
echo "fix that, or set \`chunkservers.sync_writes: no\`, with which a power cut can corrupt files" >&2
exit 1
