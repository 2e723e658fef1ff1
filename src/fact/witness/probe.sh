# Prints the vote of a witness and the epoch of each checkpoint that it stores.
# Expects the path of the vote in $file, and the function `listed`.
if listed "$file"; then
  vote=
  read -r vote <"$file"
  echo "vote $vote"
fi 2>/dev/null
for checkpoint in "$file".*.checkpoint; do
  listed "$checkpoint" || continue
  epoch=
  read -r epoch _ <"$checkpoint"
  echo "checkpoint $epoch"
done 2>/dev/null
:
