//! Compresses the standard input of a remote command in transit. The entry point is
//! [`compress_stdin`].

use std::io::Write;

use flate2::Compression;
use flate2::write::GzEncoder;
use remote::CommandRequest;

/// Runs its arguments as a command that reads the decompressed standard input.
const DECOMPRESS_SCRIPT: &str = r#"gzip -dc | "$@""#;

/// Returns a request that runs the same command, but sends its input compressed. This about halves
/// the upload of the node program.
///
/// The exit status is that of the command, which receives a truncated input if the decompression
/// fails. It must therefore verify a checksum.
pub fn compress_stdin(request: CommandRequest) -> CommandRequest {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    let Ok(stdin) = encoder.write_all(&request.stdin).and_then(|()| encoder.finish()) else {
        return request;
    };
    let argv = ["sh", "-c", DECOMPRESS_SCRIPT, "mfsctl"]
        .map(str::to_owned)
        .into_iter()
        .chain(request.argv)
        .collect();
    CommandRequest { argv, stdin, ..request }
}

#[cfg(test)]
mod tests {
    use remote::local::LocalTransport;
    use remote::{CommandExit, Transport};

    use super::*;
    use crate::fact::node_program;

    #[test]
    fn the_command_gets_its_arguments_and_the_original_input() {
        let input: Vec<u8> = (0..=255).cycle().take(100_000).collect();
        let command = CommandRequest::new([
            "sh",
            "-c",
            r#"cat; printf %s "$1" >&2; exit 7"#,
            "sh",
            "it's $HOME",
        ]);
        let output = LocalTransport::new("here")
            .run(&compress_stdin(CommandRequest { stdin: input.clone(), ..command }))
            .unwrap();
        assert_eq!(
            (output.stderr_text().as_str(), &output.exit),
            ("it's $HOME", &CommandExit::Code(7))
        );
        assert!(output.stdout == input);
    }

    #[test]
    fn a_compressed_node_program_is_smaller_and_runs_only_if_it_is_complete() {
        let program = node_program::embedded_binary(std::env::consts::ARCH).unwrap();
        let command = CommandRequest::new(node_program::run_from_stdin_command(
            program,
            &["version".to_owned()],
        ));
        let mut request = compress_stdin(CommandRequest { stdin: program.to_vec(), ..command });
        assert!(
            request.stdin.len() < program.len() * 2 / 3,
            "{} of {} bytes",
            request.stdin.len(),
            program.len()
        );
        let mut node = LocalTransport::new("here");
        assert_eq!(node.run(&request).unwrap().stdout_text().trim(), node_program::VERSION);

        request.stdin.truncate(request.stdin.len() / 2);
        let output = node.run(&request).unwrap();
        assert!(
            !output.success() && output.stderr_text().contains("arrived damaged"),
            "{}",
            output.stderr_text()
        );
    }
}
