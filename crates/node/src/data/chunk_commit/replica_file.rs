//! Reads and repairs the file of a replica that has a write intent. The main type is [`MarkedReplica`].
//!
//! The file has a header, a table of 1,024 checksums, and whole blocks. The header begins with a
//! signature, the chunk's ID and its version. Readers and writers of this module exclude each other
//! with `flock`.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use group_commit::chunks::format::{
    BLOCK_BYTES, CHECKSUMS_BYTES, CHUNK_LIST, INTENTS_DIRECTORY, ReplicaName, WriteIntent,
    header_bytes_for,
};

use crate::host::files;

const BLOCKS_PER_CHUNK: usize = 1024;
/// Every release reads this signature. That of MooseFS 4 differs in the last digit.
const SIGNATURE: &[u8; 8] = b"MFSC 1.0";

static EMPTY_BLOCK_CHECKSUM: LazyLock<u32> =
    LazyLock::new(|| crc32fast::hash(&vec![0; BLOCK_BYTES as usize]));

/// The checksums of a replica's blocks, without the empty blocks at its end. Two replicas that read
/// the same therefore have equal checksums.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Checksums(Vec<u32>);

impl Checksums {
    fn new(mut checksums: Vec<u32>) -> Self {
        while checksums.pop_if(|checksum| *checksum == *EMPTY_BLOCK_CHECKSUM).is_some() {}
        Self(checksums)
    }

    pub fn of_block(&self, block: usize) -> u32 {
        self.0.get(block).copied().unwrap_or(*EMPTY_BLOCK_CHECKSUM)
    }

    pub fn differing_blocks(&self, other: &Self) -> Vec<usize> {
        (0..BLOCKS_PER_CHUNK)
            .filter(|block| self.of_block(*block) != other.of_block(*block))
            .collect()
    }

    /// Returns a key by which all chunkservers prefer the same replica. The longer one comes first,
    /// because the master has not shortened a file whose truncation was interrupted.
    pub fn rank(&self) -> (usize, &[u32]) {
        (self.0.len(), &self.0)
    }
}

/// A replica on a disk, for which there is a write intent.
#[derive(Clone, Debug)]
pub struct MarkedReplica {
    pub disk: PathBuf,
    pub name: ReplicaName,
}

impl MarkedReplica {
    /// Returns the replicas that the intents of a disk name. Their files may not exist.
    pub fn list(disk: &Path) -> io::Result<Vec<Self>> {
        let entries = match fs::read_dir(disk.join(INTENTS_DIRECTORY)) {
            Err(error) if files::means_absent(&error) => return Ok(Vec::new()),
            entries => entries?.collect::<io::Result<Vec<_>>>()?,
        };

        let names = entries
            .iter()
            .filter_map(|entry| ReplicaName::parse(entry.file_name().as_encoded_bytes()));
        Ok(names.map(|name| Self { disk: disk.to_owned(), name }).collect())
    }

    pub fn path(&self) -> PathBuf {
        self.disk.join(self.name.path())
    }

    fn intent_path(&self) -> PathBuf {
        self.disk.join(INTENTS_DIRECTORY).join(self.name.intent_name())
    }

    pub fn intent(&self) -> io::Result<WriteIntent> {
        Ok(WriteIntent::from_length(fs::metadata(self.intent_path())?.len()))
    }

    fn set_intent(&self, intent: WriteIntent) -> io::Result<File> {
        let file = File::options().write(true).open(self.intent_path())?;
        file.set_len(intent.length()).map(|()| file)
    }

    pub fn remove_intent(&self) -> io::Result<()> {
        files::remove_if_exists(&self.intent_path())
    }

    /// Deletes the file durably, and then its intent.
    pub fn delete(&self) -> io::Result<()> {
        self.discard_chunk_list()?;
        files::remove_if_exists(&self.path())?;
        files::sync_parent_directory(&self.path())?;
        self.remove_intent()
    }

    /// Makes mfschunkserver scan the disk, because its saved list has the old length of each replica.
    fn discard_chunk_list(&self) -> io::Result<()> {
        let list = self.disk.join(CHUNK_LIST);
        match fs::remove_file(&list) {
            Err(error) if files::means_absent(&error) => Ok(()),
            result => result.and_then(|()| files::sync_parent_directory(&list)),
        }
    }

    /// Opens and locks the file.
    fn open(&self, for_writing: bool) -> io::Result<OpenReplica> {
        let file = File::options().read(true).write(for_writing).open(self.path())?;
        if for_writing { file.lock() } else { file.lock_shared() }?;

        let intent = self.intent()?;
        let header_bytes = match intent {
            WriteIntent::Writing { header_bytes } => header_bytes,
            WriteIntent::Unsettled | WriteIntent::Creating => {
                header_bytes_for(file.metadata()?.len())
            }
        };
        Ok(OpenReplica { file, header_bytes, intent })
    }

    /// Returns the checksums that the replica has, or will have after its repair.
    pub fn checksums(&self) -> io::Result<Checksums> {
        let replica = self.open(false)?;
        match replica.intent {
            WriteIntent::Unsettled => replica.stored_checksums(),
            WriteIntent::Writing { .. } | WriteIntent::Creating => replica.compute_checksums(),
        }
    }

    /// Returns the contents of these blocks.
    pub fn read_blocks(&self, blocks: &[usize]) -> io::Result<Vec<Vec<u8>>> {
        let replica = self.open(false)?;
        blocks.iter().take(BLOCKS_PER_CHUNK).map(|block| replica.read_block(*block)).collect()
    }

    /// Makes the header, the checksums and the length fit the name and the data.
    pub fn repair(&self) -> io::Result<()> {
        let replica = self.open(true)?;
        self.discard_chunk_list()?;

        replica.repair_header(self.name)?;
        self.finish_change(&replica, &replica.compute_checksums()?)
    }

    /// Replaces blocks, after which the replica has the given checksums. The other blocks are not
    /// read, so any damage in them is still detected.
    pub fn replace_blocks(
        &self,
        blocks: impl Iterator<Item = (usize, Vec<u8>)>,
        checksums: &Checksums,
    ) -> io::Result<()> {
        let replica = self.open(true)?;
        self.discard_chunk_list()?;
        self.set_intent(WriteIntent::Writing { header_bytes: replica.header_bytes })?.sync_all()?;

        for (block, content) in blocks {
            replica.file.write_all_at(&content, replica.block_offset(block))?;
        }
        self.finish_change(&replica, checksums)
    }

    fn finish_change(&self, replica: &OpenReplica, checksums: &Checksums) -> io::Result<()> {
        let table = (0..BLOCKS_PER_CHUNK).flat_map(|block| checksums.of_block(block).to_be_bytes());
        replica.file.write_all_at(&Vec::from_iter(table), replica.header_bytes)?;
        replica.file.set_len(replica.block_offset(replica.block_count()?))?;

        // After a mere kill of mfschunkserver, its last rename may not be on the disk either.
        replica.file.sync_all()?;
        files::sync_parent_directory(&self.path())?;
        self.set_intent(WriteIntent::Unsettled).map(drop)
    }
}

struct OpenReplica {
    file: File,
    header_bytes: u64,
    intent: WriteIntent,
}

impl OpenReplica {
    fn block_offset(&self, block: usize) -> u64 {
        self.header_bytes + CHECKSUMS_BYTES + block as u64 * BLOCK_BYTES
    }

    /// Returns the number of blocks, of which the last may lack its padding.
    fn block_count(&self) -> io::Result<usize> {
        let data_bytes = self.file.metadata()?.len().saturating_sub(self.block_offset(0));
        Ok((data_bytes.div_ceil(BLOCK_BYTES) as usize).min(BLOCKS_PER_CHUNK))
    }

    /// Reads `size` bytes, which are zeros after the end of the file.
    fn read_padded(&self, offset: u64, size: u64) -> io::Result<Vec<u8>> {
        let available = self.file.metadata()?.len().saturating_sub(offset).min(size);
        let mut content = vec![0; size as usize];
        self.file.read_exact_at(&mut content[..available as usize], offset)?;
        Ok(content)
    }

    fn read_block(&self, block: usize) -> io::Result<Vec<u8>> {
        self.read_padded(self.block_offset(block.min(BLOCKS_PER_CHUNK)), BLOCK_BYTES)
    }

    fn compute_checksums(&self) -> io::Result<Checksums> {
        let checksum = |block| Ok(crc32fast::hash(&self.read_block(block)?));
        (0..self.block_count()?).map(checksum).collect::<io::Result<_>>().map(Checksums::new)
    }

    fn stored_checksums(&self) -> io::Result<Checksums> {
        let table = self.read_padded(self.header_bytes, CHECKSUMS_BYTES)?;
        let checksums = table.as_chunks().0.iter().copied().map(u32::from_be_bytes);
        Ok(Checksums::new(checksums.take(self.block_count()?).collect()))
    }

    /// Writes the version of the name, or the whole header if that has never reached the disk.
    fn repair_header(&self, name: ReplicaName) -> io::Result<()> {
        let identity = [*SIGNATURE, name.chunk.to_be_bytes()].concat();
        let stored = self.read_padded(0, identity.len() as u64)?;

        if stored.iter().all(|byte| *byte == 0) {
            self.file.write_all_at(&identity, 0)?;
        } else if stored[..7] != identity[..7] || stored[8..] != identity[8..] {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "its header is damaged"));
        }
        self.file.write_all_at(&name.version.to_be_bytes(), identity.len() as u64)
    }
}
