//! Runs `ledger.py` on both clients, which update one SQLite database. Start with [`start`].

use crate::harness::LabWorld;

pub const CLIENTS: [&str; 2] = ["cl1", "cl2"];
const LEDGER: &str = "python3 /root/ledger/ledger.py /mnt/mfs/ledger/ledger.db";

/// Starts both writers, and waits for their first commits.
pub fn start(w: &LabWorld) {
    // mfsmaster then frees deleted journals by itself, and may log that while it stops.
    w.sh(CLIENTS[0], "mkdir /mnt/mfs/ledger && mfssettrashtime 0 /mnt/mfs/ledger");

    for client in CLIENTS {
        let upload = "mkdir /root/ledger && cat >/root/ledger/ledger.py";
        let (code, output) = w.try_sh_with_input(client, upload, include_bytes!("ledger.py"), 300);
        assert_eq!(code, 0, "{client}: {output}");

        w.sh(client, &format!("setsid {LEDGER} write >/root/ledger/output 2>&1 </dev/null &"));
        w.wait_until(client, "[ -s /root/ledger/committed ]", 300);
    }
}

/// Waits until each client has committed a transaction that began after this call.
pub fn wait_for_commits(w: &LabWorld) {
    for client in CLIENTS {
        let needed = count_commits(w, client) + 2;
        let problems = "cat /root/ledger/output /root/ledger/errors 2>/dev/null";
        let has_committed = format!("[ $(wc -l </root/ledger/committed) -ge {needed} ]");

        w.wait_until(client, &format!("{has_committed} || {problems} | grep -q ."), 400);
        assert_eq!(w.try_sh(client, problems, 60).1, "", "the writer on {client} saw an error");
    }
}

fn count_commits(w: &LabWorld, client: &str) -> u64 {
    w.sh(client, "wc -l </root/ledger/committed").trim().parse().unwrap()
}

/// Returns the seconds of the longest transaction during `event`.
pub fn measure_stall(w: &LabWorld, event: impl FnOnce()) -> f64 {
    wait_for_commits(w);
    let earlier = CLIENTS.map(|client| (client, count_commits(w, client)));
    event();
    wait_for_commits(w);

    let longest = earlier.map(|(client, count)| {
        let slowest =
            format!("tail -n +{} /root/ledger/committed | sort -k 2 -rn | head -n 3", count + 1);
        let slowest = w.sh(client, &slowest);
        println!("  slowest transactions of {client}: {}", slowest.trim().replace('\n', " s, "));
        slowest.split_whitespace().nth(1).unwrap().parse::<f64>().unwrap()
    });
    longest[0].max(longest[1])
}

/// Asserts that both clients still commit, saw no error, lost no commit, and hold their locks.
pub fn verify(w: &LabWorld) {
    wait_for_commits(w);
    for client in CLIENTS {
        let (code, output) = w.try_sh(client, &format!("{LEDGER} verify"), 300);
        assert_eq!(code, 0, "{client}: {output}");
        println!("  {client}: all {} commits are present", output.trim());
    }
}
