//! Gives a node this mfsctl's program before a command of it. The node may have none, or an older one that its takeover still uses.

use std::time::Duration;

use super::error::ActError;
use crate::fact::program;
use crate::remote::{Output, Request, Transport};

const WITHIN: Duration = Duration::from_secs(300);

/// Sends it where it is not there yet. Nothing else is changed. The node is asked, not its facts: an earlier stage may have installed it.
///
/// # Errors
/// Why the node cannot have it, with the way out.
pub fn provide(transport: &mut dyn Transport) -> Result<(), ActError> {
    let Some(bytes) = find_missing_program(transport)? else { return Ok(()) };
    run_script(transport, Request { stdin: bytes.to_vec(), ..Request::new(program::sent(bytes)) }).map(drop)
}

/// Runs the program with these arguments without installing it, for checks that must change nothing. A node that lacks it gets a temporary copy.
///
/// # Errors
/// The node cannot be reached, or this mfsctl has no program for it.
pub fn run_without_installing(transport: &mut dyn Transport, words: &[String]) -> Result<Output, ActError> {
    let request = match find_missing_program(transport)? {
        Some(bytes) => Request { stdin: bytes.to_vec(), ..Request::new(program::run_from_stdin(bytes, words)) },
        None => Request::new(program::on_node(&program::call(words))),
    };
    Ok(transport.run(&request.within(WITHIN))?)
}

/// Returns the program for the node's architecture, or `None` if the node has it already.
fn find_missing_program(transport: &mut dyn Transport) -> Result<Option<&'static [u8]>, ActError> {
    let lacks = run_script(transport, Request::new(program::lacks()))?;
    let Some(machine) = lacks.lines().next() else { return Ok(None) };
    program::of(machine).map(Some).ok_or_else(|| {
        ActError::NoProgram(format!(
            "it is a machine of the type {machine}, and this mfsctl has no program for that type: use an mfsctl that has one; \
             `mfsctl docs install` says how it is built"
        ))
    })
}

fn run_script(transport: &mut dyn Transport, request: Request) -> Result<String, ActError> {
    let output = transport.run(&request.within(WITHIN))?;
    if output.success() { Ok(output.text()) } else { Err(ActError::NoProgram(output.error_text().trim().to_owned())) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::act::act;
    use crate::engine::interrupt::Interrupt;
    use crate::remote::fake::{FakeConnector, Reply};
    use crate::remote::{Connect, Target};
    use crate::step::Action;

    /// On a node that says this of what it lacks, and fails the first command after that: how it ended, and what was run.
    fn done(action: &Action, lacks: &str) -> (Result<(), String>, Vec<Request>) {
        let fake = FakeConnector::new();
        let host = fake.host("n");
        host.on(|r| r.argv == program::lacks(), Reply::ok(lacks));
        host.on_times(1, |r| r.argv.last().is_some_and(|word| word == "again"), Reply::exit(1, "not yet"));
        let mut transport = fake.connect(&Target { name: "n".to_owned(), ..Target::default() }).unwrap();
        let ended = act(action, transport.as_mut(), &Interrupt::default(), &|_| {});
        (ended.map(drop).map_err(|error| error.to_string()), host.requests())
    }

    #[test]
    fn it_is_sent_once_before_an_action_and_only_where_it_is_not() {
        let call = || program::call(["chunks", "again"]);
        let wait = Action::wait("x", call(), Duration::from_millis(1), Duration::from_secs(60));
        let sent = |action: &Action, lacks: &str| {
            let (ended, requests) = done(action, lacks);
            assert_eq!(ended, Ok(()));
            assert!(!requests.iter().flat_map(|r| &r.argv).any(|word| word.contains(&format!("{} chunks", program::CALL))));
            requests.iter().map(|request| !request.stdin.is_empty()).collect::<Vec<_>>()
        };
        assert_eq!(sent(&wait, std::env::consts::ARCH), [false, true, false, false]);
        assert_eq!(sent(&wait, ""), [false, false, false]);
        assert_eq!(sent(&Action::run("x", ["true"]).require("so", call()), std::env::consts::ARCH), [false, true, false]);
        assert_eq!(sent(&Action::run("x", ["true"]), std::env::consts::ARCH), [false]);
        let (ended, requests) = done(&wait, "s390x");
        assert!(ended.unwrap_err().contains("of the type s390x") && requests.len() == 1);
    }
}
