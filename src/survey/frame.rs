//! Combines many probes into one script, and separates their outputs by marker lines with a random
//! nonce. The entry points are [`build_survey_script`] and [`split_outputs`].

use std::time::Duration;

use remote::shell;

use crate::fact::{self, ProbeOutput, ProbeOutputs, ShellProbe};

/// Generates a random token that no output contains by accident.
pub fn generate_nonce() -> String {
    format!("{:032x}", rand::random::<u128>())
}

/// Builds one script that runs all probes and frames each output with marker lines that contain
/// `nonce`.
///
/// Each probe is a shell function with empty standard input. It may `return` early and set its own
/// positional parameters, but must not `exit`; a subshell for each would cost a fork each, a sixth
/// of the total time. `echo` is redefined, because dash's would print `CORP\nina` as two lines and
/// make the whole output unreadable.
pub fn build_survey_script(probes: &[ShellProbe], nonce: &str) -> String {
    let mut script = String::from(
        "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin LC_ALL=C; export PATH \
         LC_ALL\n\
         echo() { printf '%s\\n' \"$*\"; }\n",
    );
    script.push_str(&format!(
        "note_time() {{ read -r survey_time _ 2>/dev/null </proc/uptime && echo \"@{nonce} at \
         $survey_time\"; }}\n"
    ));
    for probe in probes {
        let name = shell::shell_quote(&probe.name);
        script.push_str(&format!(
            "note_time\n\
             echo '@{nonce} begin '{name}\n\
             q() {{\n\
             {}\n\
             }}\n\
             q </dev/null\n\
             printf '\\n@{nonce} end %s %s\\n' {name} $?\n",
            probe.script.trim_end()
        ));
    }
    script
}

/// Splits the output of a survey script into the text and exit status of each probe. Invalid UTF-8
/// is replaced, except for the probes in `binary_probes`, whose text has one character per byte.
pub fn split_outputs(
    output: &[u8],
    nonce: &str,
    binary_probes: &[&str],
) -> Result<ProbeOutputs, String> {
    // Latin-1 loses nothing, and the markers are ASCII.
    let output: String = output.iter().map(|byte| char::from(*byte)).collect();
    let mut outputs = ProbeOutputs::new();
    let begin = format!("@{nonce} begin ");
    let mut rest = output.as_str();
    while let Some(start) = rest.find(&begin) {
        let (name, after) =
            rest[start + begin.len()..].split_once('\n').ok_or("a marker line is truncated")?;
        let end = format!("\n@{nonce} end {name} ");
        let Some((text, after)) = after
            .split_once(end.as_str())
            .or_else(|| after.strip_prefix(&end[1..]).map(|a| ("", a)))
        else {
            return Err(format!("no end marker after {name}"));
        };

        let (status, after) = after.split_once('\n').ok_or("a marker line is truncated")?;
        let status = status.parse().map_err(|_| format!("no exit status after {name}"))?;
        let text = if binary_probes.contains(&name) {
            text.to_owned()
        } else {
            String::from_utf8_lossy(&fact::latin1_to_bytes(text)).into_owned()
        };
        outputs.insert(name.to_owned(), ProbeOutput { text, status });
        rest = after;
    }
    if outputs.is_empty() { Err("no probe output".to_owned()) } else { Ok(outputs) }
}

/// Returns the name of the probe that was running when the output was cut off.
pub fn find_unfinished_probe(output: &[u8], nonce: &str) -> Option<String> {
    let output = String::from_utf8_lossy(output);
    let (_, last) = output.rsplit_once(&format!("@{nonce} begin "))?;
    let (name, rest) = last.split_once('\n')?;
    (!rest.contains(&format!("@{nonce} end {name} "))).then(|| name.to_owned())
}

/// Returns the time from the start of the first probe to the start of the last one that has begun.
pub fn time_before_last_probe(output: &[u8], nonce: &str) -> Option<Duration> {
    let output = String::from_utf8_lossy(output);
    let marker = format!("@{nonce} at ");
    let mut times = output.lines().filter_map(|line| line.strip_prefix(&marker)?.parse().ok());

    let first: f64 = times.next()?;
    Duration::try_from_secs_f64(times.next_back().unwrap_or(first) - first).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs the named shell fragments as probes in a local shell.
    fn run_fragments(fragments: &[(&str, &str)]) -> ProbeOutputs {
        let probes: Vec<ShellProbe> = fragments
            .iter()
            .map(|(n, s)| ShellProbe { name: (*n).to_owned(), script: (*s).to_owned() })
            .collect();
        let nonce = generate_nonce();
        let out = std::process::Command::new("sh")
            .arg("-c")
            .arg(build_survey_script(&probes, &nonce))
            .output()
            .unwrap();
        split_outputs(&out.stdout, &nonce, &["bytes"]).unwrap()
    }

    #[test]
    fn any_output_and_status_survive_framing() {
        let outputs = run_fragments(&[
            ("empty", ":"),
            ("no-newline", "printf abc"),
            ("lines", "echo a; echo; echo b; return 7"),
            ("stdin", "cat; echo ok"),
            ("comment", "echo x # no newline after this"),
            ("words", "printf 'Zürich \\377'"),
            ("bytes", "printf 'ü\\377\\0'"),
            ("backslashes", "by='CORP\\nina, \\\\nas\\cold'; echo \"hold-by $by\""),
        ]);

        assert_eq!(outputs["empty"], ProbeOutput { text: String::new(), status: 0 });
        assert_eq!(outputs["no-newline"].text, "abc");
        assert_eq!(outputs["lines"], ProbeOutput { text: "a\n\nb\n".to_owned(), status: 7 });
        assert_eq!(outputs["stdin"].text, "ok\n");
        assert_eq!(outputs["comment"].text, "x\n");
        assert_eq!(outputs["words"].text, "Zürich \u{fffd}");
        assert_eq!(fact::latin1_to_bytes(&outputs["bytes"].text), [0xc3, 0xbc, 0xff, 0]);
        assert_eq!(outputs["backslashes"].text, "hold-by CORP\\nina, \\\\nas\\cold\n");
    }

    #[test]
    fn unfinished_probe_is_identified() {
        let cut = |output: &str| find_unfinished_probe(output.as_bytes(), "n");
        assert_eq!(cut("@n begin a\ntext\n@n end a 0\n@n begin b\nhalf").as_deref(), Some("b"));
        assert_eq!(cut("@n begin a\ntext\n@n end a 0\n"), None);
        assert_eq!(cut(""), None);
    }

    #[test]
    fn truncated_output_is_an_error() {
        assert!(split_outputs(b"@n begin a\ntext", "n", &[]).is_err());
        assert!(split_outputs(b"", "n", &[]).is_err());
        assert!(split_outputs(b"@n begin a\ntext\n@n end a x\n", "n", &[]).is_err());
    }
}
