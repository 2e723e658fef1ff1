//! Tests that `mfsctl docs` quickly answers the questions of newcomers, administrators and
//! operators on call, which [`QUESTIONS`] lists.

use mfsctl::command::docs::find_in_manual;

/// Each entry has a question, the keywords that a reader passes to `mfsctl docs`, and a phrase of
/// the answer.
const QUESTIONS: &[(&str, &str, &str)] = &[
    ("Does it work on my Ubuntu?", "ubuntu", "mfsctl treats Ubuntu like Debian"),
    ("How do I install mfsctl on CentOS 7?", "centos", "yum install ./mfsctl-*.x86_64.rpm"),
    ("What must my servers have?", "requirements", "an empty disk in each"),
    ("Which ports must be open between the machines?", "firewall", "9422"),
    ("How do I make a cluster of bare servers?", "first cluster", "mfsctl provision"),
    ("I may only log in as ubuntu. How does it become root?", "sudo", "it needs sudo for sh"),
    ("Can I try it without servers?", "lab", "mfsctl lab up"),
    ("Will it erase my disks?", "erase", "A disk that holds anything is refused"),
    ("On which disks of the chunkservers are the files?", "chunkserver disks", "disks:"),
    (
        "I have a cluster that somebody built by hand. Can mfsctl take it over?",
        "adopt",
        "mfsctl adopt node1",
    ),
    (
        "Which addresses may mount it? Does that need a password?",
        "exports",
        "password: !file secrets/all",
    ),
    ("Two clients read different contents. Why?", "replicas differ", "mfsctl file check --compare"),
    ("How do I add two chunkservers?", "add chunkserver", "mfsctl node add node9"),
    (
        "A disk of a chunkserver is failing. What do I do?",
        "failing disk",
        "mfsctl disk remove node3 /mnt/mfs2",
    ),
    ("I want to reboot a chunkserver for a new kernel.", "reboot", "mfsctl reboot node3"),
    (
        "I want to reboot the active master.",
        "reboot master",
        "If the node is the active master, it switches over",
    ),
    ("How do I install a new release of MooseFS?", "upgrade", "mfsctl upgrade all"),
    (
        "Can I go back from MooseFS 4 to 3?",
        "downgrade",
        "lose everything written since the upgrade",
    ),
    (
        "How do I back up the metadata every hour?",
        "cron backup",
        "backup-meta --to /backup/mfs --keep-last 48 --quiet",
    ),
    ("How do I get alerts in Slack or by mail?", "alerts", "notify:"),
    ("How do I get a dashboard in Grafana?", "grafana", "grafana/mfsctl.json"),
    ("How do I change the passwords?", "password", "mfsctl rotate-secrets"),
    ("How do I give a business a folder with a limit?", "tenant", "mfsctl tenant add business1"),
    ("How do I keep three copies of a folder?", "copies", "mfsctl goal set 3"),
    ("Who changed something yesterday?", "who changed", "mfsctl history"),
    (
        "How do I give the virtual IP another address?",
        "change virtual ip",
        "Change `vip` in the inventory",
    ),
    ("How do I switch everything off for work on the power?", "shutdown", "mfsctl stop"),
    ("How do I change a setting of mfsmaster?", "settings", "moosefs:"),
    ("How do I remove all of it?", "uninstall", "mfsctl remove-cluster"),
    (
        "The file system hangs, and the active master is gone.",
        "master gone",
        "mfsctl failover --force",
    ),
    ("Both masters have the virtual IP.", "emergency", "both masters have the virtual IP"),
    ("Split brain! Which side do I keep?", "split-brain", "mfsctl split-brain show"),
    ("The power was off everywhere. How does it start?", "power", "mfsctl start"),
    ("Somebody deleted a folder.", "deleted", "mfsctl trash restore"),
    ("Ransomware encrypted the files.", "ransomware", "mfsctl snapshot list"),
    ("The metadata volume is full.", "volume full", "mfsctl grow --size all"),
    (
        "mfsmaster does not start: its metadata are damaged.",
        "restore",
        "mfsctl restore-meta --list",
    ),
    ("Everything is slow.", "slow", "`mfsctl doctor slow`"),
    ("mfsctl cannot log in any more.", "login refused", "ssh -v"),
    ("A master machine is dead for good.", "dead master", "Give the new machine one empty disk"),
    ("The computer with mfsctl is dead.", "without mfsctl", "mfs-ha status"),
    ("The cluster is full.", "cluster full", "The chunkservers are full"),
    ("How do I install without internet?", "offline install", "Nodes without internet access"),
    ("How long does a failover take?", "how long failover takes", "A typical failover takes"),
    ("Do I need RAID or JBOD?", "raid jbod filesystem", "MooseFS needs no RAID"),
];

/// An operator on call reads no more words than this.
const MAX_WORDS_BEFORE_ANSWER: usize = 200;

#[test]
fn questions_are_answered_within_two_hundred_words() {
    let find_problem = |(question, query, answer): (&str, &str, &str)| {
        let Some((page, text)) = find_in_manual(query) else {
            return Some(format!("{question} Nothing is found for {query:?}"));
        };
        let text =
            regex::Regex::new("<!-- also: .*? -->").unwrap().replace_all(&text, "").into_owned();
        let Some(at) = text.find(answer) else {
            return Some(format!("{question} Not in what {query:?} finds in {page}: {answer}"));
        };
        let words_before = text[..at].split_whitespace().count();
        (words_before > MAX_WORDS_BEFORE_ANSWER)
            .then(|| format!("{question} {words_before} words of {page} come before: {answer}"))
    };

    // Each question is looked up by its keywords, and also typed in full.
    let cases = QUESTIONS.iter().flat_map(|&(question, query, answer)| {
        [(question, query, answer), (question, question, answer)]
    });
    super::assert_no_problems(
        &cases.filter_map(find_problem).collect::<Vec<_>>(),
        "questions have no quick answer",
    );
}
