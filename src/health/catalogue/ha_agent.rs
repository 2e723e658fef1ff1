//! Finding definitions for automatic failover: the HA agent and its worker, keepalived, requested
//! roles and witness votes. [`ALL`] lists them.

super::entries! {
    AGENT_UNFIT: Warning "agent-unfit", "the HA agent reports a master as unhealthy",
        "Until the cause is fixed, this master neither serves nor takes over.",
        "`mfsctl ha status` shows the reason. For details: `mfsctl logs masters --unit ha`.";
    STANDBY_UNREADY: Warning "standby-unready",
        "the standby is healthy, but not ready to take over",
        "The standby checks the requirements for a promotion every minute. If the active master \
         fails now, there is no failover.",
        "`mfsctl provision --limit NODE`; the finding names the required stages. `mfs-ha prove` on \
         the node repeats the check immediately.";
    STANDBY_COLD: Warning "standby-cold", "the standby does not keep the metadata in memory",
        "The standby can take over, but must load the metadata first, which adds to the downtime. \
         With `ha.warm_standby: auto` this is a notice.",
        "Fix the reported cause on NODE. `mfsctl logs NODE --unit ha` shows the details. To accept \
         cold starts, set `ha.warm_standby: no`.";
    GROUP_COMMIT_OFF: Notice "group-commit-off", "a master does not use group commit",
        "mfsmaster waits for both disks after every single change, so a busy cluster is many times \
         slower. MooseFS before 3.0.104 does not flush at all.",
        "Fix the reported cause, and run `mfs-ha trial group-commit` on NODE. Group commit then \
         begins with the next switchover or restart. To do without it, set `ha.group_commit: no`.";
    MEMORY_COMMIT_OFF: Notice "memory-commit-off",
        "mfsmaster waits for the disks, although `ha.durability` is `memory`",
        "No change is at risk, but a single process is several times slower.",
        "Fix the reported cause: memory commit resumes by itself when the standby is in sync and \
         confirms in time. `mfsctl logs NODE --unit ha` shows the details.";
    AWAITING_TAIL: Critical "awaiting-tail", "a master waits for the last changes from its peer",
        "This master has lost its memory while memory commit was active. Only its peer may have \
         the last acknowledged changes, so mfsmaster does not start until the peer answers.",
        "Bring back the other master, or the network between them. If it is lost for good, \
         `mfsctl failover --force --promote NODE --dry-run` shows how to continue without those \
         changes.";
    STALE_MOUNTS: Warning "stale-mounts", "the master refuses mounts from before changes were lost",
        "These mounts may hold inode numbers that now belong to other files. Their programs wait, \
         or get errors.",
        "On each of these machines, force the mount off and mount it again, as `mfsctl docs \
         after changes were lost` shows. The mounts of the inventory do that by themselves.";
    WARM_REPLAY_FAILED: Warning "warm-replay-failed",
        "mfsmaster on the standby refused to replay a change",
        "The standby is cold. Crash recovery replays the same change and may fail too. The risk \
         ends when the active master next saves its metadata, by default every hour.",
        "Do not kill or power off the active master before it has saved its metadata. `mfsctl logs \
         NODE --unit ha` shows the change.";
    CONFIGURATION_REFUSED: Critical "configuration-refused",
        "mfsmaster rejects part of a master's configuration",
        "A running mfsmaster keeps its previous settings. After its next start, on either master, \
         it serves no clients, or the clients of one export lose access.",
        "Run `mfsctl provision --only master-config,serving` to rewrite the configuration from the \
         inventory. If mfsmaster rejects that too, correct the inventory first. `mfs-ha trial` on \
         NODE repeats the check immediately.";
    CONFIGURATION_UNTRIED: Notice "configuration-untried",
        "a master's configuration could not be tested",
        "It is unknown whether mfsmaster would start with this configuration.",
        "Provide the missing resource on NODE, usually memory. The test is retried every two \
         minutes.";
    TAKEOVER_UNASKED: Critical "takeover-unasked", "the state of a master's HA agent is unknown",
        "mfsctl cannot tell what this master is doing, or whether it would take over.",
        "If its HA agent is missing or too old: `mfsctl provision \
         --limit NODE --only takeover,serving,standby`.";
    STATE_UNREADABLE: Critical "state-unreadable",
        "the HA agent cannot read one of its state files",
        "The file may mark this master's data as outdated, so the master is not promoted. An \
         active master keeps serving, but cannot serve again after a demotion.",
        "Repair the disk that holds the file. If only the file is damaged, delete it while the \
         masters are in sync.";
    VIP_COMMAND_FAILED: Critical "vip-command-failed",
        "the command that moves the virtual IP fails",
        "The network may route the virtual IP to the wrong master, which blocks clients.",
        "Fix the cause that `journalctl -u mfs-ha` shows on the node. The active master keeps \
         retrying, and `systemctl restart mfs-ha` makes either master retry immediately.";
    MASTER_ROLLED_BACK: Critical "master-rolled-back", "a master was rolled back to an older state",
        "The master was restored from a snapshot or an image, and cannot take over. If its DRBD \
         disk was rolled back, the HA agent keeps DRBD down. If only its system disk was, this is \
         a warning that clears when both masters are in sync.",
        "Do not bring DRBD up on this master. The HA agent starts a full resync of NODE within \
         about a minute once the other master serves. If no resync starts, this copy is not \
         provably older, or both masters were rolled back. While the other master serves, `mfsctl \
         node rebuild NODE` saves this copy and replaces it. If no master serves, `mfsctl \
         restore-meta` uses the best of all copies.";
    CHECKPOINTS_FAILING: Warning "checkpoints-failing", "a master's checkpoints are failing",
        "If this master is restored from a snapshot, the rollback may not be detected or repaired \
         automatically.",
        "Allow `ha.witness_port` (9479/tcp) between the masters, set `ha.witness_secret` if the \
         inventory has none, and run `mfsctl provision`. If the disk cannot be read, check that \
         `drbdadm sh-ll-dev all` names it.";
    STOPPED_ON_PURPOSE: Warning "stopped-on-purpose", "a master was stopped on purpose",
        "This master neither serves nor takes over, even after a reboot.",
        "`mfsctl start` when the work is done.";
    TAKEOVER_FAULT: Warning "takeover-fault", "a master is locked out after a fault",
        "A promotion or demotion failed on this master. For a while it neither serves nor takes \
         over.",
        "Fix the reported cause. The node retries automatically.";
    TAKEOVER_UNIT_DOWN: Warning "takeover-unit-down",
        "a service needed for automatic failover is not running",
        "Without the HA agent or its worker, this master neither takes over nor steps down. \
         Without keepalived, it serves only while automatic failover is paused.",
        "`systemctl start UNIT` on the node. Find out why the unit stopped.";
    TAKEOVER_BUSY: Notice "takeover-busy", "a promotion or demotion is in progress",
        "Inconsistent states are normal until it finishes.",
        "Check again in a moment.";
    TAKEOVER_HOLD: Warning "takeover-hold", "automatic failover is paused",
        "If the active master fails now, the standby does not take over.",
        "Run `mfsctl ha resume` when the work is done. The pause also expires automatically.";
    HOLD_ON_ONE: Warning "hold-on-one", "automatic failover is paused on one master only",
        "The other master was restarted or was unreachable, and may still take over.",
        "If the work is done, run `mfsctl ha resume`. Otherwise run `mfsctl ha pause` again.";
    TWO_WISHES: Critical "vrrp-two-masters", "keepalived elects both masters at once",
        "The masters do not receive each other's VRRP advertisements (protocol 112). The cause is \
         a firewall, the switch, or a configuration mismatch. Only the witness quorum prevents a \
         split brain.",
        "`mfsctl provision --only takeover,election,serving,standby` makes both configurations \
         match. If the problem persists, check the network between the masters (protocol 112).";
    WISH_AFTER_HOLD: Warning "wish-after-hold",
        "the service will move when automatic failover resumes",
        "While automatic failover was paused, keepalived elected the other master, or the active \
         master lost its disk. The roles change as soon as the pause ends.",
        "If the service should not move, fix the cause first. `mfsctl ha resume` shows the pending \
         change and asks for confirmation.";
    WISH_DISAGREES: Warning "wish-disagrees",
        "a master does not have the role that keepalived requests",
        "The HA agent did not apply the role change.",
        "See `mfsctl logs masters --unit ha`.";
    PEER_VIEW_DIFFERS: Warning "peer-view-differs", "the masters do not agree on who is Primary",
        "A role change was in progress, or one master missed it.",
        "Check again. If the problem persists, see the kernel log on both masters.";
    WITNESSES_FEW: Warning "witnesses-few", "there are fewer than three witnesses",
        "Without witnesses, there is no automatic failover. With one or two, this is only a \
         notice: a master keeps serving if any one machine fails. If a master and a witness are \
         down together, the other master may stop until one of them is back.",
        "Add nodes to `ha.witnesses` (chunkservers, or metaloggers that are not masters), then run \
         `mfsctl provision`.";
    WITNESSES_CHANGE: Warning "witnesses-change", "a change of the witnesses is not finished",
        "Until both masters use the new witnesses, a master needs quorum in both the old and the \
         new set. If too many old witnesses are gone, no master can take over.",
        "`mfsctl provision` finishes the change when both masters are reachable and in sync.";
    WITNESS_LIST_OUTDATED: Warning "witness-list-outdated",
        "a master has an outdated list of the witnesses",
        "The master was rolled back, or missed a change of the witnesses. Until it has the current \
         list, it cannot continue without its peer.",
        "Run `mfsctl provision` when both masters are in sync.";
    WITNESS_ABSTAINS: Warning "witness-abstains", "a witness has lost its state and abstains",
        "The witness was reinstalled or restored, and may have lost a vote. It does not count \
         towards quorum.",
        "Wait. The witness recovers automatically within a minute while the masters are in sync.";
    WITNESS_SILENT: Warning "witness-silent", "witnesses do not answer",
        "If more witnesses fail, quorum is lost.",
        "`mfsctl provision --only witnesses` starts the witnesses. If some still do not answer \
         (`mfsctl ha status` names them), check the network and the firewalls, and see `journalctl \
         -t mfs-witness` on those nodes.";
    WITNESS_MAJORITY_LOST: Critical "witness-majority-lost",
        "quorum is lost: too few witnesses answer",
        "If a master loses its peer now, it stops serving and waits for a quorum.",
        "`mfsctl provision --only witnesses` starts the witnesses. If some still do not answer \
         (`mfsctl ha status` names them), check the network and the firewalls, and see `journalctl \
         -t mfs-witness` on those nodes.";
    NEW_CHUNKS_UNTOLD: Warning "new-chunks-untold",
        "a chunkserver cannot report whether it has a new chunk",
        "If mfsmaster dies while a client creates a new chunk, that write fails after two minutes \
         (ENXIO).",
        "Run `mfsctl provision`: it installs an HA agent that queries new chunks only after a \
         crash.";
    VOTES_ASKED: Notice "votes-asked", "another query to the witnesses is running",
        "The quorum state is temporarily unknown.",
        "Check again in a moment.";
    VOTES_TAKEN: Critical "votes-taken",
        "a master believes that it holds quorum, but the witnesses vote for another master",
        "Two masters may each think that they are allowed to serve.",
        "Run `mfsctl split-brain show`: the other master acquired quorum while this master held \
         it.";
    VOTES_KEPT: Notice "votes-kept", "a master holds quorum although its peer is connected",
        "The master releases the votes when both masters are in sync.",
        "Wait. If the finding persists, see `mfsctl logs masters --unit ha`.";
    SCRIPTS_OLD: Warning "scripts-old",
        "an HA agent or witness script is from a different version of mfsctl",
        "Failover still works, but older scripts have bugs that have since been fixed.",
        "Run `mfsctl provision --limit NODE --only witnesses,takeover,serving,standby`.";
    SCRIPTS_NEWER: Warning "scripts-newer",
        "an HA agent or witness script is from a newer version of mfsctl",
        "This mfsctl refuses to run `provision`, which would downgrade the scripts and reintroduce \
         fixed bugs.",
        "Use the newer mfsctl. A master's journal shows who ran it, and from which control node.";
    VOLUME_LOW: Warning "volume-low", "the metadata volume is nearly full",
        "When the volume is full, changes are no longer written. Without enough free space to save \
         its metadata, mfsmaster exits at the top of the next hour.",
        "`mfsctl grow --size all` uses all free space on the disks. Or delete old directories \
         under .mfsctl-restore and .mfs-ha, and any backups on the volume.";
    VOLUME_FULL: Critical "volume-full", "the metadata volume is full",
        "The reserve is used up, so writing changes will soon fail. Or mfsmaster lacks the space \
         to save its metadata, and will exit at the top of the next hour.",
        "`mfsctl grow --size all` uses all free space on the disks. Or delete old directories \
         under .mfsctl-restore and .mfs-ha, and any backups on the volume. Until then, do not stop \
         or kill mfsmaster.";
    VOLUME_CORRUPT: Critical "volume-corrupt", "the file system on the metadata volume is corrupt",
        "XFS has reported corruption, and DRBD has copied it to both masters. The file system can \
         shut down at any time, and files on it may be damaged. A mount that succeeds does not \
         repair it.",
        "Run `mfsctl restore-meta --repair-volume`. It saves the metadata, repairs the file system \
         and verifies the result. Clients wait meanwhile.";
    ALERTS_UNSENT: Warning "alerts-unsent", "a master cannot send alerts",
        "A mail server or the webhook has accepted no alerts for over ten minutes, or the sending \
         unit is not running. The next failure may go unnoticed.",
        "`mfsctl notify test` shows the cause, and clears this finding when the alerts are \
         delivered. If the password or the server has changed, first update `notify` in the \
         inventory and run `mfsctl provision`.";
}
