//! Finding definitions for the causes of a slow cluster, which `mfsctl doctor slow` reports.
//! [`ALL`] lists them.

super::entries! {
    SLOW_SWAP: Warning "slow-swap", "a node is swapping",
        "Every process on the node waits for the disk. A stalled chunkserver delays all clients \
         that use its chunks.",
        "Find and stop the process on NODE that uses so much memory, or add memory.";
    SLOW_NETWORK: Warning "slow-network", "a node has packet loss",
        "Each lost packet delays a file operation by 0.2 seconds or more.",
        "Check cable, port and switch of NODE. The counters of its interfaces (ip -s link) show \
         errors and dropped packets.";
    SLOW_PROCESSOR: Warning "slow-processor", "a non-MooseFS process keeps a server's CPUs busy",
        "The MooseFS daemons wait for CPU time, which delays all clients.",
        "Stop that process on NODE, or run it elsewhere.";
    SLOW_METADATA_VOLUME: Warning "slow-metadata-volume", "the metadata volume flushes slowly",
        "Each change waits for the disks of both masters and for the network between them. \
         mfsmaster answers nobody meanwhile.",
        "Stop other I/O on the metadata disks of both masters, and check the latency between them. \
         Use SSDs with power-loss protection.";
    SLOW_FLUSHES: Notice "slow-flushes", "mfsmaster mostly waits for flushes",
        "The disks are not slow, but a single process, such as tar or rsync, waits for one flush \
         per request.",
        "With `ha.durability: memory`, a change waits only for a round trip between the masters. \
         No single failure loses a change then, but a power cut of both masters loses the last \
         ones.";
    SLOW_CHUNK_FLUSHES: Notice "slow-chunk-flushes", "a chunkserver's disks flush slowly",
        "With durable writes, each new file waits for two such flushes.",
        "Stop other I/O on the disks of NODE, or write several files at a time. SSDs with \
         power-loss protection flush fastest.";
    SLOW_RESYNC: Warning "slow-resync", "DRBD is resyncing the masters",
        "The resync loads the masters' disks and network, so mfsmaster takes longer to write each \
         change.",
        "Wait for the resync to finish: `mfsctl status` shows the remaining time.";
    SLOW_SNAPSHOT: Warning "slow-snapshot", "large snapshots are being created",
        "mfsmaster blocks all clients while it creates a snapshot. Afterwards, the first write to \
         each chunk copies the whole chunk.",
        "Create snapshots of smaller directories, less often, or at night.";
    SLOW_MASTER: Warning "slow-master", "mfsmaster is CPU-bound",
        "mfsmaster uses a single CPU core, and all clients wait for it.",
        "Reduce the request load, starting with the busiest client. A faster CPU helps, but more \
         cores do not.";
    SLOW_CLIENT: Warning "slow-client", "one client causes most of the master's work",
        "All other clients wait longer.",
        "Reduce the concurrency of that process, or run it at night.";
    SLOW_TRANSFER: Warning "slow-transfer", "one client reads or writes most of the data",
        "This client uses disk and network bandwidth that the other clients need.",
        "Throttle that process, or run it at night.";
    SLOW_COPIES: Notice "slow-copies", "many chunks are being replicated",
        "Replication keeps the chunkservers' disks and network busy.",
        "Wait. The master's settings CHUNKS_WRITE_REP_LIMIT and CHUNKS_READ_REP_LIMIT limit the \
         replication rate.";
}
