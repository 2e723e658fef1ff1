//! The commands of the node program and their names. The entry point is
//! [`NodeCommand::from_name`].

/// The description of the commands for operators. A test compares it with [`COMMANDS`].
pub const USAGE: &str = include_str!("command_line/usage.txt");

/// A command of the node program, which its first argument names.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum NodeCommand {
    General(GeneralCommand),
    Start(StartCommand),
    Agent(AgentCommand),
    Step(StepCommand),
    Master(MasterCommand),
    Protect,
    Tenants,
}

/// A command for any node, which needs no `/etc/mfs-ha.conf`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum GeneralCommand {
    Version,
    PingsWatchdog,
    Alert,
    ChunkCommit,
    Chunks,
    Jobs,
    Maintenance,
    Metadata,
    ProbeAddress,
    Witness,
    Help,
}

/// A command that prepares, performs, records or accompanies a start of mfsmaster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StartCommand {
    BeforeMaster,
    ExecMaster,
    WarmStandby,
    MemorySession,
    NoteStart,
    Refused,
}

/// A command that runs the HA agent, or needs a decision of the failover core.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum AgentCommand {
    Worker,
    Agent,
    Fence,
    Unfence,
    Seize,
    ForcePrimary,
    Rollback,
    BeforeDrbd,
    BeforeAttach,
    BringUp,
    Release,
    ClearFault,
    GiveUpTail,
    Decline,
    Check,
    Reconcile,
    StopAll,
    MasterExited,
}

/// A command that runs steps directly, without the HA agent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum StepCommand {
    Promote,
    Demote,
    OpenVolume,
    RepairVolume,
    ForgetCorruption,
    RestartMaster,
    ReloadMaster,
    EndMaster,
    WaitServing,
}

/// Any other command that operators, mfsctl and keepalived run on a master.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum MasterCommand {
    Prepare,
    Explain,
    Status,
    Report,
    Votes,
    Timeline,
    Hold,
    Unhold,
    Stand,
    Yield,
    LetGo,
    Unyield,
    StayDown,
    ComeBack,
    Notify,
    BeforeKeepalived,
    ReloadKeepalived,
    DrbdEvent,
    Side,
    SaveSide,
    SavedSide,
    SalvageVolume,
    ImageSpace,
    SaveImage,
    SavedImage,
    Await,
    Prove,
    Trial,
    View,
}

/// Every command with its name. Units, scripts and other versions of mfsctl depend on these names.
const COMMANDS: &[(&str, NodeCommand)] = &[
    ("version", NodeCommand::General(GeneralCommand::Version)),
    ("pings-watchdog", NodeCommand::General(GeneralCommand::PingsWatchdog)),
    ("alert", NodeCommand::General(GeneralCommand::Alert)),
    ("chunk-commit", NodeCommand::General(GeneralCommand::ChunkCommit)),
    ("chunks", NodeCommand::General(GeneralCommand::Chunks)),
    ("jobs", NodeCommand::General(GeneralCommand::Jobs)),
    ("maintenance", NodeCommand::General(GeneralCommand::Maintenance)),
    ("metadata", NodeCommand::General(GeneralCommand::Metadata)),
    ("probe-address", NodeCommand::General(GeneralCommand::ProbeAddress)),
    ("witness", NodeCommand::General(GeneralCommand::Witness)),
    ("help", NodeCommand::General(GeneralCommand::Help)),
    ("-h", NodeCommand::General(GeneralCommand::Help)),
    ("--help", NodeCommand::General(GeneralCommand::Help)),
    ("before-master", NodeCommand::Start(StartCommand::BeforeMaster)),
    ("exec-master", NodeCommand::Start(StartCommand::ExecMaster)),
    ("warm-standby", NodeCommand::Start(StartCommand::WarmStandby)),
    ("memory-session", NodeCommand::Start(StartCommand::MemorySession)),
    ("note-start", NodeCommand::Start(StartCommand::NoteStart)),
    ("refused", NodeCommand::Start(StartCommand::Refused)),
    ("worker", NodeCommand::Agent(AgentCommand::Worker)),
    ("agent", NodeCommand::Agent(AgentCommand::Agent)),
    ("fence", NodeCommand::Agent(AgentCommand::Fence)),
    ("unfence", NodeCommand::Agent(AgentCommand::Unfence)),
    ("seize", NodeCommand::Agent(AgentCommand::Seize)),
    ("force-primary", NodeCommand::Agent(AgentCommand::ForcePrimary)),
    ("rollback", NodeCommand::Agent(AgentCommand::Rollback)),
    ("before-drbd", NodeCommand::Agent(AgentCommand::BeforeDrbd)),
    ("before-attach", NodeCommand::Agent(AgentCommand::BeforeAttach)),
    ("bring-up", NodeCommand::Agent(AgentCommand::BringUp)),
    ("release", NodeCommand::Agent(AgentCommand::Release)),
    ("clear-fault", NodeCommand::Agent(AgentCommand::ClearFault)),
    ("give-up-tail", NodeCommand::Agent(AgentCommand::GiveUpTail)),
    ("decline", NodeCommand::Agent(AgentCommand::Decline)),
    ("check", NodeCommand::Agent(AgentCommand::Check)),
    ("reconcile", NodeCommand::Agent(AgentCommand::Reconcile)),
    ("stop-all", NodeCommand::Agent(AgentCommand::StopAll)),
    ("master-exited", NodeCommand::Agent(AgentCommand::MasterExited)),
    ("promote", NodeCommand::Step(StepCommand::Promote)),
    ("demote", NodeCommand::Step(StepCommand::Demote)),
    ("open-volume", NodeCommand::Step(StepCommand::OpenVolume)),
    ("repair-volume", NodeCommand::Step(StepCommand::RepairVolume)),
    ("forget-corruption", NodeCommand::Step(StepCommand::ForgetCorruption)),
    ("restart-master", NodeCommand::Step(StepCommand::RestartMaster)),
    ("reload-master", NodeCommand::Step(StepCommand::ReloadMaster)),
    ("end-master", NodeCommand::Step(StepCommand::EndMaster)),
    ("wait-serving", NodeCommand::Step(StepCommand::WaitServing)),
    ("prepare", NodeCommand::Master(MasterCommand::Prepare)),
    ("explain", NodeCommand::Master(MasterCommand::Explain)),
    ("status", NodeCommand::Master(MasterCommand::Status)),
    ("report", NodeCommand::Master(MasterCommand::Report)),
    ("votes", NodeCommand::Master(MasterCommand::Votes)),
    ("timeline", NodeCommand::Master(MasterCommand::Timeline)),
    ("hold", NodeCommand::Master(MasterCommand::Hold)),
    ("unhold", NodeCommand::Master(MasterCommand::Unhold)),
    ("stand", NodeCommand::Master(MasterCommand::Stand)),
    ("yield", NodeCommand::Master(MasterCommand::Yield)),
    ("let-go", NodeCommand::Master(MasterCommand::LetGo)),
    ("unyield", NodeCommand::Master(MasterCommand::Unyield)),
    ("stay-down", NodeCommand::Master(MasterCommand::StayDown)),
    ("come-back", NodeCommand::Master(MasterCommand::ComeBack)),
    ("notify", NodeCommand::Master(MasterCommand::Notify)),
    ("before-keepalived", NodeCommand::Master(MasterCommand::BeforeKeepalived)),
    ("reload-keepalived", NodeCommand::Master(MasterCommand::ReloadKeepalived)),
    ("drbd-event", NodeCommand::Master(MasterCommand::DrbdEvent)),
    ("side", NodeCommand::Master(MasterCommand::Side)),
    ("save-side", NodeCommand::Master(MasterCommand::SaveSide)),
    ("saved-side", NodeCommand::Master(MasterCommand::SavedSide)),
    ("salvage-volume", NodeCommand::Master(MasterCommand::SalvageVolume)),
    ("image-space", NodeCommand::Master(MasterCommand::ImageSpace)),
    ("save-image", NodeCommand::Master(MasterCommand::SaveImage)),
    ("saved-image", NodeCommand::Master(MasterCommand::SavedImage)),
    ("await", NodeCommand::Master(MasterCommand::Await)),
    ("prove", NodeCommand::Master(MasterCommand::Prove)),
    ("trial", NodeCommand::Master(MasterCommand::Trial)),
    ("view", NodeCommand::Master(MasterCommand::View)),
    ("protect", NodeCommand::Protect),
    ("tenants", NodeCommand::Tenants),
];

impl NodeCommand {
    /// Returns the command called `name`, if there is one.
    pub fn from_name(name: &str) -> Option<Self> {
        find_command(COMMANDS, name)
    }

    /// Returns whether a unit starts this command with the journal as its standard error.
    pub fn is_started_by_systemd(self) -> bool {
        match self {
            Self::Agent(command) => matches!(
                command,
                AgentCommand::Worker | AgentCommand::Agent | AgentCommand::BringUp
            ),
            Self::Start(command) => matches!(
                command,
                StartCommand::BeforeMaster | StartCommand::ExecMaster | StartCommand::WarmStandby
            ),
            Self::General(_) | Self::Step(_) | Self::Master(_) | Self::Protect | Self::Tenants => {
                false
            }
        }
    }
}

/// Returns the command that `table` lists under `name`.
pub fn find_command<C: Copy>(table: &[(&str, C)], name: &str) -> Option<C> {
    table.iter().find(|(known, _)| *known == name).map(|(_, command)| *command)
}

/// Splits `args` into a subcommand and its arguments. Returns `None` if the first argument is
/// missing or not in `table`.
pub fn split_subcommand<'a, C: Copy>(
    table: &[(&str, C)],
    args: &'a [&'a str],
) -> Option<(C, &'a [&'a str])> {
    let (name, rest) = args.split_first()?;
    Some((find_command(table, name)?, rest))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The commands that the usage omits: help itself, and those that only wrappers, mfsctl and
    /// earlier releases call.
    const UNLISTED: &[&str] = &[
        "version",
        "alert",
        "chunk-commit",
        "chunks",
        "jobs",
        "maintenance",
        "metadata",
        "probe-address",
        "protect",
        "witness",
        "help",
        "-h",
        "--help",
        "note-start",
        "refused",
    ];

    fn names_in_usage() -> BTreeSet<&'static str> {
        let (described, internal) = USAGE.split_once("for systemd, keepalived and DRBD:").unwrap();
        let described = described
            .lines()
            .filter_map(|line| line.strip_prefix("  "))
            .flat_map(|line| line.split(" | "))
            .filter_map(|synopsis| synopsis.split(' ').next());
        described
            .chain(internal.split_whitespace())
            .filter(|word| word.starts_with(char::is_lowercase))
            .collect()
    }

    #[test]
    fn usage_lists_exactly_the_commands() {
        let mut names: BTreeSet<&str> = COMMANDS.iter().map(|(name, _)| *name).collect();
        assert_eq!(names.len(), COMMANDS.len(), "a name is used twice");

        for name in UNLISTED {
            assert!(names.remove(name), "{name} is no command");
        }
        assert_eq!(names_in_usage(), names);
    }
}
