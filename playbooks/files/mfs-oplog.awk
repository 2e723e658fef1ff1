# Summarises one second of the .oplog of a mount. Columns: user, count, bytes, operation, sample of
# inodes, process name. mfsmount buffers unread entries, so five reads a second are enough. A
# process may exit soon, so its name is looked up when it first appears.
/^#/ { exit }
$3 !~ /^uid:/ { next }
{
  split($2, t, ":"); now = t[1] * 3600 + t[2] * 60 + t[3]
  if (begin == "") { begin = now; wake = now }
  # Stop after one second, or when the time wraps at midnight.
  if (now < begin || now >= begin + 1) { exit }
  span = now - begin
  operation = substr($6, 5); inode = substr($7, 2) + 0
  # Skip the special files of mfsmount, and operations that do not reach the master.
  if (inode > 0 && inode < 2147483632 && operation !~ /^(release|flush)/ && !/ \((using |cached |internal )/) {
    pid = substr($5, 5); uid = substr($3, 5)
    if (!(pid in name)) { name[pid] = ""; file = "/proc/" pid "/comm"; getline name[pid] < file; close(file) }
    key = uid " " operation " " name[pid]
    count[key]++
    if (operation == "read" || operation == "write") { bytes[key] += substr($NF, 2) }
    if (count[key] >= sample[key]) { inodes[key] = inodes[key] "," inode; sample[key] = count[key] * 2 }
  }
  if (now >= wake) { system("sleep 0.2"); wake = now + 0.2 }
}
END {
  print "seconds", span + 0
  for (key in count) {
    split(key, part, " "); uid = part[1]
    if (!(uid in user)) {
      user[uid] = uid; command = "getent passwd " uid; line = ""; command | getline line; close(command)
      if (split(line, field, ":") > 1) { user[uid] = field[1] }
    }
    print user[uid], count[key], bytes[key] + 0, part[2], substr(inodes[key], 2), substr(key, length(part[1]) + length(part[2]) + 3)
  }
}
