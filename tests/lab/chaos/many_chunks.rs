//! Fills a lab with chunks within a minute, by cloning one that a client has written. See
//! [`add_chunks`].
//!
//! Writing them through a client would take hours on the lab. The clones are complete chunk files
//! that belong to files of MooseFS, so the chunkservers scan and register them like any others, and
//! clients can read them.

use super::runner::{READER_NODE, WITNESSES as CHUNKSERVERS, WRITER_NODE};
use crate::harness::LabWorld;

const CHUNKS_PER_FILE: u64 = 1000;
/// The text at the beginning of each chunk.
const CONTENT: &str = "cloned chunk";
const CHANGELOG: &str = "/data/drbd/mfs/changelog.0.mfs";

/// Prints the changelog lines that create the chunks. The arguments are the last change ID, the
/// last chunk ID, the chunks per file, and the inodes.
const PRINT_CHANGES: &str = r#"($change, $chunk, $count, @inodes) = @ARGV;
    for $inode (@inodes) { for $index (0 .. $count - 1) {
        printf "%d: %d|WRITE(%d,%d,1,0):%d\n", ++$change, $^T, $inode, $index, ++$chunk;
        printf "%d: %d|UNLOCK(%d)\n", ++$change, $^T, $chunk;
    } }"#;

/// Clones the chunk on standard input for two thirds of the new IDs. The arguments are its ID, the
/// number of new IDs, and the number of the chunkserver. The ID is at offset 8, and all after the
/// first 12 KiB is zeros.
const CLONE_CHUNK: &str = r#"($template, $count, $server) = @ARGV; undef $/; $chunk = <STDIN>;
    for $id ($template + 1 .. $template + $count) {
        next if $id % 3 == $server;
        substr($chunk, 8, 8) = pack("Q>", $id);
        open(F, ">", sprintf("/mnt/mfs1/%02X/chunk_%016X_00000001.mfs", $id >> 10 & 255, $id)) or die $!;
        syswrite(F, $chunk, 12288) == 12288 and truncate(F, length $chunk) or die $!;
    }"#;

/// Adds `chunks` chunks with two copies each to a cluster in which nobody writes, and asserts that
/// it is healthy and serves them.
pub fn add_chunks(world: &LabWorld, active: &str, chunks: u64) {
    assert!(
        chunks.is_multiple_of(CHUNKS_PER_FILE),
        "the number of chunks must be a multiple of {CHUNKS_PER_FILE}"
    );
    let run = |node: &str, command: &str, input: &str| {
        let (code, output) = world.try_sh_with_input(node, command, input.as_bytes(), 900);
        assert!(code == 0, "{node}: {command}: {output}");
        output.trim().to_owned()
    };
    let files = chunks / CHUNKS_PER_FILE;
    let file_mib = CHUNKS_PER_FILE * 64;
    let create = format!(
        "mkdir /mnt/mfs/chunks && cd /mnt/mfs/chunks && truncate -s {file_mib}M $(seq {files}) && \
         echo $(stat -c %i *)"
    );
    let inodes =
        run(WRITER_NODE, &format!("{create} && printf '{CONTENT}' >template && sync template"), "");
    let template_id: u64 =
        run(active, &format!("grep -F '|WRITE(' {CHANGELOG} | tail -n 1 | sed 's/.*://'"), "")
            .parse()
            .unwrap();

    let append = format!(
        "perl -e '{PRINT_CHANGES}' $(tail -n 1 {CHANGELOG} | cut -d: -f1) {template_id} \
         {CHUNKS_PER_FILE} {inodes} >>{CHANGELOG}"
    );
    run(active, &format!("mfs-ha hold 300 && pkill -KILL -x mfsmaster && sleep 2 && {append}"), "");
    // The second restart saves the metadata, so that later starts need not read these changes.
    for command in ["mfs-ha restart-master", "mfs-ha restart-master && mfs-ha unhold && sync"] {
        run(active, command, "");
    }

    let stop_and_read = format!(
        "systemctl stop moosefs-chunkserver && find /mnt/mfs1 -name 'chunk_{template_id:016X}_*' \
         -exec base64 {{}} +"
    );
    let template = CHUNKSERVERS
        .map(|node| run(node, &stop_and_read, ""))
        .into_iter()
        .max_by_key(String::len)
        .unwrap();
    std::thread::scope(|scope| {
        for (number, node) in CHUNKSERVERS.into_iter().enumerate() {
            let clone = format!(
                "base64 -d | runuser -u mfs -- perl -e '{CLONE_CHUNK}' {template_id} {chunks} \
                 {number}"
            );
            // Without its cached list, the chunkserver scans the disk.
            let command = format!("{clone} && rm -f /mnt/mfs1/.chunkdb && sync");
            let template = &template;
            scope.spawn(move || run(node, &command, template));
        }
    });
    for node in CHUNKSERVERS {
        run(node, "systemctl start moosefs-chunkserver", "");
    }
    world.wait_until_healthy(600);
    let read_last = format!(
        "dd if=/mnt/mfs/chunks/{files} iflag=skip_bytes skip={}M bs={} count=1 status=none",
        file_mib - 64,
        CONTENT.len()
    );
    assert_eq!(run(READER_NODE, &read_last, ""), CONTENT);
}
