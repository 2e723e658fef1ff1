//! Finding definitions for the causes of a slow cluster, which `mfsctl doctor slow` reports. [`ALL`] lists them.

super::entries! {
    SLOW_SWAP: Warning "slow-swap", "a node moves memory to its disk and back",
        "Every program there waits for the disk. A chunkserver that waits holds up all clients that use its chunks.",
        "Find the process on NODE that needs so much memory and end it, or add memory.";
    SLOW_NETWORK: Warning "slow-network", "network packets of a node are lost",
        "Each lost packet holds up a file for 0.2 seconds or longer.",
        "Check cable, port and switch of NODE. The counters of its interfaces (ip -s link) show errors and dropped packets.";
    SLOW_PROCESSOR: Warning "slow-processor", "a program that is not MooseFS's keeps the processors of a server busy",
        "MooseFS's daemons wait for a processor, and all clients wait for them.",
        "End that program on NODE, or run it elsewhere.";
    SLOW_RESYNC: Warning "slow-resync", "DRBD copies data between the masters",
        "It needs their disks and their network. mfsmaster waits longer for each change that it stores.",
        "Wait until it has finished: `mfsctl status` shows how long that takes.";
    SLOW_SNAPSHOT: Warning "slow-snapshot", "large snapshots are made",
        "mfsmaster serves nobody while it makes one. Afterwards, the first write into each chunk copies the whole chunk.",
        "Make snapshots of smaller folders, less often, or at night.";
    SLOW_MASTER: Warning "slow-master", "mfsmaster's only processor is full",
        "mfsmaster uses a single processor. All clients wait for it.",
        "Reduce what asks it most: see what the busiest client does. A faster processor helps, more of them do not.";
    SLOW_CLIENT: Warning "slow-client", "one client causes most of the master's work",
        "All other clients wait longer.",
        "Let that program do less at a time, or run it at night.";
    SLOW_TRANSFER: Warning "slow-transfer", "one client reads or writes most of the data",
        "It uses the disks and the network that all others need.",
        "Limit the speed of that program, or run it at night.";
    SLOW_COPIES: Notice "slow-copies", "the master has many chunks copied",
        "Disks and network of the chunkservers are busy with it.",
        "Wait. The settings CHUNKS_WRITE_REP_LIMIT and CHUNKS_READ_REP_LIMIT of the master limit it.";
}
