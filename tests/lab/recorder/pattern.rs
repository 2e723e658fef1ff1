//! Defines file contents in which every word of eight bytes names the write that produced it. Start
//! with [`encode_write`].

use std::fmt::Write;

const WORD_BYTES: usize = 8;

/// Returns the word that the write with this number puts at an offset of its file.
fn encode_word(write: u32, offset: u64) -> [u8; WORD_BYTES] {
    let check = (offset ^ u64::from(write) << 32).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
    (check << 32 | u64::from(write)).to_le_bytes()
}

/// Returns the data of a write. Its number must not be 0, and its offsets must be multiples of 8.
pub fn encode_write(write: u32, start: u64, end: u64) -> Vec<u8> {
    (start..end).step_by(WORD_BYTES).flat_map(|offset| encode_word(write, offset)).collect()
}

/// Describes a file's data without loss, as `END:WRITE,…`. Each entry is a range that one write has
/// produced. The write is 0 for zeros, and `u32::MAX` for anything that no write has put there.
pub fn describe_data(data: &[u8]) -> String {
    let mut extents: Vec<(u64, u32)> = Vec::new();
    let mut offset = 0;
    for word in data.chunks(WORD_BYTES) {
        let write = identify_write(word, offset);
        offset += word.len() as u64;

        match extents.last_mut() {
            Some((end, last_write)) if *last_write == write => *end = offset,
            _ => extents.push((offset, write)),
        }
    }

    extents.iter().fold(String::new(), |mut text, (end, write)| {
        let _ = write!(text, "{end}:{write},");
        text
    })
}

fn identify_write(word: &[u8], offset: u64) -> u32 {
    let Ok(word) = <[u8; WORD_BYTES]>::try_from(word) else { return u32::MAX };
    let write = u32::from_le_bytes([word[0], word[1], word[2], word[3]]);

    let is_zero = word == [0; WORD_BYTES];
    let is_written = write != 0 && word == encode_word(write, offset);
    if is_zero || is_written { write } else { u32::MAX }
}
