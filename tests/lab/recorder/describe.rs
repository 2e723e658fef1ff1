//! Implements `recorder describe-files` and `recorder describe-replicas`, which print which writes
//! the data consists of. Each line is `NAME<tab>ok<tab>EXTENTS`, or has a defect in place of `ok`.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{LazyLock, Mutex};
use std::thread;

use super::pattern::describe_data;

/// More than the number of writers, each of which can leave a chunk locked for two minutes.
const READERS: usize = 20;

// A chunk file consists of a header, a table of checksums and the blocks.
const CHECKSUMS_OFFSET: usize = 4096;
const BLOCKS_OFFSET: usize = 8192;
const BLOCK_BYTES: usize = 65536;

/// Describes the files whose paths are on standard input.
pub fn run_describe_files() -> io::Result<()> {
    let paths = Mutex::new(io::stdin().lines().collect::<io::Result<Vec<String>>>()?);
    let take_path = || paths.lock().ok()?.pop();

    let read_files = || {
        while let Some(path) = take_path() {
            match fs::read(&path) {
                Ok(data) => println!("{path}\tok\t{}", describe_data(&data)),
                Err(error) if error.kind() == ErrorKind::NotFound => println!("{path}\tabsent\t"),
                Err(error) => println!("{path}\t{error}\t"),
            }
        }
    };
    thread::scope(|scope| {
        for _ in 0..READERS {
            scope.spawn(read_files);
        }
    });
    Ok(())
}

/// Describes all chunk files of a chunkserver's disk. Their names are printed as `ID_VERSION`.
pub fn run_describe_replicas(disk: &Path) -> io::Result<()> {
    for folder in 0..=u8::MAX {
        for entry in fs::read_dir(disk.join(format!("{folder:02X}")))? {
            describe_replica(&entry?.path())?;
        }
    }
    Ok(())
}

fn describe_replica(path: &Path) -> io::Result<()> {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let Some(name) = stem.strip_prefix("chunk_") else { return Ok(()) };
    let file = match fs::read(path) {
        // The chunkserver has just renamed or deleted it.
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        result => result?,
    };

    let data = file.get(BLOCKS_OFFSET..).unwrap_or_default();
    println!("{name}\t{}\t{}", find_defect(name, &file).unwrap_or("ok"), describe_data(data));
    Ok(())
}

/// Returns why mfschunkserver would reject a chunk file, if it would.
fn find_defect(name: &str, file: &[u8]) -> Option<&'static str> {
    let Some(data) = file.get(BLOCKS_OFFSET..) else { return Some("no header") };
    if !data.len().is_multiple_of(BLOCK_BYTES) {
        return Some("an incomplete block");
    }

    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02X}")).collect::<String>();
    let name_in_header = format!("{}_{}", hex(&file[8..16]), hex(&file[16..20]));
    if !file.starts_with(b"MFSC 1.") || name_in_header != name {
        return Some("a wrong header");
    }

    let checksums = file[CHECKSUMS_OFFSET..BLOCKS_OFFSET].chunks(4);
    let mut blocks = data.chunks(BLOCK_BYTES).zip(checksums);
    blocks.any(|(block, stored)| crc32(block).to_be_bytes() != stored).then_some("a wrong checksum")
}

/// Computes the CRC-32 of IEEE 802.3.
fn crc32(bytes: &[u8]) -> u32 {
    static TABLE: LazyLock<Vec<u32>> = LazyLock::new(|| {
        let shift = |crc: u32, _| if crc & 1 == 1 { crc >> 1 ^ 0xedb8_8320 } else { crc >> 1 };
        (0..256).map(|byte| (0..8).fold(byte, shift)).collect()
    });

    let table = TABLE.as_slice();
    !bytes.iter().fold(u32::MAX, |crc, byte| table[usize::from(crc as u8 ^ byte)] ^ crc >> 8)
}
