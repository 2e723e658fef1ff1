//! Implements `recorder change`, which changes files as the test commands. The test keeps the
//! record, which therefore survives this machine's power cut. The entry point is [`run_change`].

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::os::unix::fs::FileExt;
use std::thread;

use super::{number, pattern};

/// Opens `writers` connections to the test, and serves each until the test closes it.
pub fn run_change(address: &str, writers: usize) -> io::Result<()> {
    let connections: Vec<TcpStream> =
        (0..writers).map(|_| TcpStream::connect(address)).collect::<io::Result<_>>()?;

    thread::scope(|scope| {
        for connection in &connections {
            scope.spawn(move || serve(connection));
        }
    });
    Ok(())
}

/// Answers each command with `ok` or an error.
fn serve(mut connection: &TcpStream) -> io::Result<()> {
    for command in BufReader::new(connection).lines() {
        let reply = match change_and_sync(&command?) {
            Ok(()) => "ok\n".to_owned(),
            Err(error) => format!("{error}\n"),
        };
        connection.write_all(reply.as_bytes())?;
    }
    Ok(())
}

/// Executes `FILE write NUMBER START END` or `FILE truncate LENGTH`, and then `fsync`.
fn change_and_sync(command: &str) -> io::Result<()> {
    let words: Vec<&str> = command.split(' ').collect();
    let file = File::options().write(true).create(true).truncate(false).open(words[0])?;

    match words[1..] {
        ["write", write, start, end] => {
            let data = pattern::encode_write(number(write)?, number(start)?, number(end)?);
            file.write_all_at(&data, number(start)?)?;
        }
        ["truncate", length] => file.set_len(number(length)?)?,
        _ => return Err(io::Error::other(format!("unknown command: {command}"))),
    }
    file.sync_all()
}
