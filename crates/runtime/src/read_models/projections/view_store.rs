//! The files in which a node stores its projections: their names, their format, and the order of their writes.
//!
//! | file of the projection `sales` | content |
//! |---|---|
//! | `sales.view` | the checkpoint: an encoded state with its offset |
//! | `sales.view-proof` | the [`Proof`]: a record of which journal and which code have made the checkpoint |
//! | `sales.state.new` | a checkpoint that is being written |
//! | `sales.next-proof` | the new proof, while a checkpoint of another version or incarnation is being replaced |
//!
//! A journal gets a new *incarnation* with each restore from a backup. The store returns an error for a checkpoint that
//! is corrupt, or that belongs to another projection, version or incarnation. [`restoring`](super::restoring) decides
//! whether an intact checkpoint is used.

#[cfg(test)]
mod fuzz;

use std::io::{ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use catga_host::Files;
use catga_journal::segment::{
    FileKind, Head, PayloadReader, PayloadWriter, SegmentError, read_whole, write_whole,
};
use prost::Message;

use crate::base::named_files::{NamedFiles, ReadError, WriteError, check_layout};
use crate::read_models::provenance::Proof;

/// The version of the format of a checkpoint, which [`encode_key`] describes.
const LAYOUT: u32 = 1;

/// The length of an encoded key without the name of the projection.
const FIXED_KEY_BYTES: usize = 20;

/// The value of [`Proof::build`] for a state that more than one executable may have folded. A node that starts from
/// such a checkpoint [folds all events again](super::refolding).
pub(super) const SEVERAL_BUILDS: u64 = 0;

/// Stores the checkpoints of a node's projections in a directory. Each projection has one file with its checkpoint, and
/// one with the checkpoint's *proof*, which records the journal and the code that made it.
///
/// A clean shutdown writes a last checkpoint, so that the next start folds no event again. After a crash, a start folds
/// at most the largest of:
/// - 10,000 effects or events
/// - as many bytes of events as the checkpoint has
/// - the events of the last 10 s
/// - for a state of 1 MiB or more, the events that arrive during one checkpoint and the pause after it. The pause lasts
///   20 times as long as the checkpoint took, and at most an hour.
///
/// If checkpoints have failed on a full disk, the start folds all events since the last one that was written.
///
/// A checkpoint that is corrupt, or of another version or journal, is not used: all events are folded again. But once
/// retention has forgotten events, such a rebuild may be incomplete, so an I/O error on a checkpoint prevents the start
/// instead.
#[derive(Clone, Debug)]
pub struct ViewStore(NamedFiles);

/// Identifies the projection, its version and the journal of a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CheckpointKey {
    pub(crate) projection: &'static str,
    pub(crate) version: u32,
    /// The incarnation of the journal, which changes with each restore from a backup.
    pub(crate) incarnation: u64,
}

impl ViewStore {
    /// A store in the directory `dir`, which is created with the first checkpoint.
    pub fn new(files: Arc<dyn Files>, dir: impl Into<PathBuf>) -> Self {
        Self(NamedFiles::new(files, dir, ".view"))
    }

    /// Completes a [`write_first`](Self::write_first) that a crash has interrupted: if the new checkpoint is in place
    /// and its proof is still in the `next-proof` file, renames that file. Blocks.
    pub(crate) fn recover(&self, key: &CheckpointKey) -> Result<(), ReadError> {
        let is_interrupted = match self.next_proof_matches_checkpoint(key) {
            Ok(matches) => matches,
            Err(error) if error.may_be_temporary() => return Err(error),
            // A file is corrupt, or the former checkpoint is still in place. Then there is nothing to complete.
            Err(_) => false,
        };
        if is_interrupted {
            self.promote_next_proof(key)?;
        }
        Ok(())
    }

    /// True if a `next-proof` file exists and describes the checkpoint on disk. The version and the incarnation in
    /// `key` are ignored, since another release may have written both files.
    fn next_proof_matches_checkpoint(&self, key: &CheckpointKey) -> Result<bool, ReadError> {
        let Some(next) = self.read_proof_at(&self.next_proof_path(key))? else { return Ok(false) };
        let key = CheckpointKey { version: next.version, incarnation: next.incarnation, ..*key };
        let Some(file) = self.open(&key)? else { return Ok(false) };
        let offset = file.head().first;
        file.finish()?;
        Ok(offset == next.offset)
    }

    /// Makes the `next-proof` file the proof of the checkpoint.
    fn promote_next_proof(&self, key: &CheckpointKey) -> Result<(), SegmentError> {
        let path = self.proof_path(key);
        let renamed = self.0.files.rename(&self.next_proof_path(key), &path);
        renamed.map_err(|source| SegmentError::Io { path, source })
    }

    /// Opens the last checkpoint, and returns a reader at the first byte of the state. Returns `None` if there is no
    /// file. Blocks.
    ///
    /// In the file's header, `first` is the state's offset, and `note` is the [stamp](stamp_of), a hash that identifies
    /// the effect at that offset.
    pub(crate) fn open(&self, key: &CheckpointKey) -> Result<Option<PayloadReader>, ReadError> {
        self.open_at(&self.path(key.projection), key)
    }

    /// As [`open`](Self::open), for a finished checkpoint that has not replaced the last one yet.
    pub(crate) fn open_new(&self, key: &CheckpointKey) -> Result<Option<PayloadReader>, ReadError> {
        self.open_at(&self.new_path(key), key)
    }

    fn open_at(
        &self,
        path: &Path,
        key: &CheckpointKey,
    ) -> Result<Option<PayloadReader>, ReadError> {
        let found = PayloadReader::open(&*self.0.files, path, FileKind::View)?;
        let Some(mut file) = found else { return Ok(None) };
        if let Err(error) = check_key(&mut file, key) {
            // The checksums are verified first, so that a corrupt file is not reported as one of another version.
            file.finish()?;
            return Err(error);
        }
        Ok(Some(file))
    }

    /// Creates the temporary file of a new checkpoint, and writes `key` into it. The caller adds the state, finishes
    /// the file, and passes it to [`write_first`](Self::write_first) or [`write_next`](Self::write_next). Blocks.
    pub(crate) async fn create(&self, key: &CheckpointKey) -> Result<PayloadWriter, WriteError> {
        self.0.create_dir().await?;
        let mut file = PayloadWriter::create(Arc::clone(&self.0.files), &self.new_path(key))?;
        // If this write fails, `finish` returns the error.
        let _ = file.write_all(&encode_key(key));
        Ok(file)
    }

    /// Stores a checkpoint that does not continue the one on disk, such as the first one after a rebuild. Blocks.
    ///
    /// Even after a crash, a checkpoint on disk always has its own proof.
    pub(crate) async fn write_first(
        &self,
        key: &CheckpointKey,
        proof: &Proof,
        state: PayloadWriter,
    ) -> Result<(), WriteError> {
        let path = self.path(key.projection);
        if let Err(ReadError::OtherVersion(_) | ReadError::OtherIncarnation(_)) = self.open(key) {
            // Write the new proof to a separate file, and move it into place only after the checkpoint. The former
            // checkpoint must keep its own proof until it is replaced, since a rollback to the former release may need
            // both. After a crash, `recover` completes these steps.
            self.write_proof_at(&self.next_proof_path(key), proof).await?;
            state.rename(&path).await?;
            self.promote_next_proof(key)?;
            return Ok(self.0.sync().await?);
        }

        // A former checkpoint is removed first, so that it never appears with the new proof.
        self.remove(key).await?;
        self.write_proof(key, proof).await?;
        Ok(state.rename(&path).await?)
    }

    /// Replaces the checkpoint by a later one of the same view. Blocks.
    ///
    /// The proof is written after the state, so a crash may leave the new state with the former proof. If the new proof
    /// says that the view is incomplete or may be wrong, that warning would be lost. So such a proof is written twice:
    /// before the state, and after it.
    pub(crate) async fn write_next(
        &self,
        key: &CheckpointKey,
        proof: &Proof,
        state: PayloadWriter,
    ) -> Result<(), WriteError> {
        if proof.has_finding() {
            // The early proof does not name this executable: a crash may leave it with the former state, which another
            // executable may have folded.
            let mut early_proof = proof.clone();
            early_proof.build = Some(SEVERAL_BUILDS);
            self.write_proof(key, &early_proof).await?;
        }
        state.rename(&self.path(key.projection)).await?;
        self.write_proof(key, proof).await
    }

    /// Reads the proof of the checkpoint. Returns `None` if there is no proof for the version and the incarnation of
    /// `key`, as when a release without proofs has written the checkpoint. Blocks.
    pub(crate) fn read_proof(&self, key: &CheckpointKey) -> Result<Option<Proof>, ReadError> {
        let proof = self.read_proof_at(&self.proof_path(key))?;
        Ok(proof
            .filter(|proof| proof.version == key.version && proof.incarnation == key.incarnation))
    }

    fn read_proof_at(&self, path: &Path) -> Result<Option<Proof>, ReadError> {
        let Some((_, content)) = read_whole(&*self.0.files, path, FileKind::View)? else {
            return Ok(None);
        };
        Ok(Some(Proof::decode(&*content)?))
    }

    /// Replaces the proof. The proof is a separate file, so that releases without proofs can still read the checkpoint.
    /// Blocks.
    pub(crate) async fn write_proof(
        &self,
        key: &CheckpointKey,
        proof: &Proof,
    ) -> Result<(), WriteError> {
        self.write_proof_at(&self.proof_path(key), proof).await
    }

    async fn write_proof_at(&self, path: &Path, proof: &Proof) -> Result<(), WriteError> {
        let content = proof.encode_to_vec();
        Ok(write_whole(&*self.0.files, path, FileKind::View, proof.offset, &content).await?)
    }

    /// Removes the checkpoint, and a `next-proof` file that an interrupted write has left. Blocks.
    async fn remove(&self, key: &CheckpointKey) -> Result<(), SegmentError> {
        for path in [self.path(key.projection), self.next_proof_path(key)] {
            if let Err(source) = self.0.files.remove(&path)
                && source.kind() != ErrorKind::NotFound
            {
                return Err(SegmentError::Io { path, source });
            }
        }
        self.0.sync().await
    }

    /// The path of the checkpoint of `projection`.
    pub(crate) fn path(&self, projection: &str) -> PathBuf {
        self.0.path(projection)
    }

    pub(crate) fn proof_path(&self, key: &CheckpointKey) -> PathBuf {
        self.path(key.projection).with_extension("view-proof")
    }

    /// The temporary path of a new checkpoint. It must differ from the temporary path of the proof, since the proof may
    /// be written while this file exists.
    fn new_path(&self, key: &CheckpointKey) -> PathBuf {
        self.path(key.projection).with_extension("state.new")
    }

    /// The path at which a new proof waits while a checkpoint of another version or incarnation is being replaced.
    fn next_proof_path(&self, key: &CheckpointKey) -> PathBuf {
        self.path(key.projection).with_extension("next-proof")
    }

    /// Lists the checkpoint files that belong to none of `projections`, for the log. Blocks.
    pub(crate) fn unknown_checkpoints(&self, projections: &[&str]) -> Vec<String> {
        self.0.others(projections).unwrap_or_default()
    }

    /// The subdirectory for the snapshots of aggregates.
    pub(crate) fn snapshot_files(&self) -> NamedFiles {
        self.0.within("snapshots", ".snapshot")
    }

    /// The subdirectory for the indexes of aggregates, each of which has directories of its own there.
    pub(crate) fn index_files(&self) -> NamedFiles {
        self.0.within("indexes", "")
    }
}

/// The [stamp](crate::base::stamp::stamp) in a checkpoint's header: a hash that identifies the effect at the
/// checkpoint's offset. `None` if the field is zero, as left by a release that wrote no stamps.
pub(super) fn stamp_of(head: Head) -> Option<u64> {
    (head.note != 0).then_some(head.note)
}

/// Encodes the bytes that precede the state in a checkpoint. They are, in little-endian: the layout (u32), the version
/// (u32), the length of the name (u32), the incarnation (u64) and the name.
fn encode_key(key: &CheckpointKey) -> Vec<u8> {
    let name = key.projection.as_bytes();
    let mut content = Vec::with_capacity(FIXED_KEY_BYTES + name.len());
    content.put_u32_le(LAYOUT);
    content.put_u32_le(key.version);
    content.put_u32_le(u32::try_from(name.len()).expect("a name is a few bytes"));
    content.put_u64_le(key.incarnation);
    content.put_slice(name);
    content
}

/// Reads the key at the beginning of `file`, and fails unless it equals `key`. The state is the next thing to be read.
fn check_key(file: &mut PayloadReader, key: &CheckpointKey) -> Result<(), ReadError> {
    let mut content = read_at_most(file, FIXED_KEY_BYTES);
    check_layout(&mut content, LAYOUT)?;
    let version = content.try_get_u32_le()?;
    let name_len = content.try_get_u32_le()? as usize;
    let incarnation = content.try_get_u64_le()?;
    let name = read_at_most(file, name_len);

    if name != key.projection.as_bytes() {
        let name = String::from_utf8_lossy(&name);
        return Err(ReadError::OtherName(format!("the projection `{name}`")));
    }
    if version != key.version {
        return Err(ReadError::OtherVersion(version));
    }
    if incarnation != key.incarnation {
        return Err(ReadError::OtherIncarnation(incarnation));
    }
    Ok(())
}

/// Reads the rest of `file` into memory, and verifies the checksums of the whole file.
pub(crate) fn read_rest(mut file: PayloadReader) -> Result<Bytes, SegmentError> {
    let rest = read_at_most(&mut file, usize::MAX);
    file.finish()?;
    Ok(rest)
}

/// Reads `len` bytes, or fewer if the file ends earlier. If the read fails, this returns no bytes, and a later
/// `file.finish()` returns the error.
fn read_at_most(file: &mut PayloadReader, len: usize) -> Bytes {
    let mut bytes = vec![0; file.unread().min(len as u64) as usize];
    match file.read_exact(&mut bytes) {
        Ok(()) => Bytes::from(bytes),
        Err(_) => Bytes::new(),
    }
}

#[cfg(test)]
mod tests {
    use catga_host::Disk;
    use catga_vocabulary::Offset;

    use super::*;

    const ORDERS: CheckpointKey =
        CheckpointKey { projection: "orders/Böok", version: 2, incarnation: 7 };

    impl ViewStore {
        /// Writes a checkpoint without a proof. The frames are tiny, so that even a short state gets several.
        pub(super) async fn write(
            &self,
            key: &CheckpointKey,
            offset: Offset,
            stamp: Option<u64>,
            state: &[u8],
        ) -> Result<(), WriteError> {
            let mut file = self.create(key).await?;
            file.limit_frames(32);
            file.write_all(state).expect("written");
            file.finish(FileKind::View, (offset.0, stamp.unwrap_or(0))).await?;
            Ok(file.rename(&self.path(key.projection)).await?)
        }

        pub(super) fn read(
            &self,
            key: &CheckpointKey,
        ) -> Result<Option<(Offset, Bytes)>, ReadError> {
            let Some(file) = self.open(key)? else { return Ok(None) };
            Ok(Some((Offset(file.head().first), read_rest(file)?)))
        }
    }

    fn store(dir: &tempfile::TempDir) -> ViewStore {
        ViewStore::new(Arc::new(Disk), dir.path().join("views"))
    }

    #[tokio::test]
    async fn a_checkpoint_is_read_only_under_its_own_key() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = store(&dir);
        assert!(store.read(&ORDERS).expect("no error").is_none());
        for (offset, state) in [(Offset(3), "three"), (Offset(4), "four")] {
            store.write(&ORDERS, offset, None, state.as_bytes()).await.expect("written");
            let read = store.read(&ORDERS).expect("readable").expect("there");
            assert_eq!(read, (offset, Bytes::from(state)));
        }
        let other = store.read(&CheckpointKey { version: 3, ..ORDERS });
        assert!(matches!(other, Err(ReadError::OtherVersion(2))), "{other:?}");
        let other = store.read(&CheckpointKey { incarnation: 8, ..ORDERS });
        assert!(matches!(other, Err(ReadError::OtherIncarnation(7))), "{other:?}");
        let paths = [store.path(ORDERS.projection), store.path("x")];
        std::fs::rename(&paths[0], &paths[1]).expect("renamed");
        let other = store.read(&CheckpointKey { projection: "x", ..ORDERS });
        assert!(matches!(other, Err(ReadError::OtherName(_))), "{other:?}");
        assert_eq!(store.unknown_checkpoints(&["y"]), ["x.view"]);
        assert_eq!(store.unknown_checkpoints(&["x"]), [""; 0]);
    }

    /// With `GOLDEN_VIEW_FRAMES=DIR`, the test leaves the file that it writes in `DIR`, for use as golden data.
    #[tokio::test]
    async fn a_checkpoint_of_several_frames_keeps_its_format() {
        let key = CheckpointKey { projection: "orders", ..ORDERS };
        let state = b"a state".repeat(9);
        let dir = tempfile::tempdir().expect("a directory");
        let new = std::env::var_os("GOLDEN_VIEW_FRAMES").map_or(dir.path().to_owned(), Into::into);
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/view-frames");
        let [new, golden] = [new, golden].map(|dir| ViewStore::new(Arc::new(Disk), dir));
        new.write(&key, Offset(3), Some(5), &state).await.expect("written");
        assert_eq!(golden.read(&key).expect("readable"), Some((Offset(3), state.into())));
        let bytes = |store: &ViewStore| std::fs::read(store.path("orders")).expect("there");
        assert_eq!(bytes(&new), bytes(&golden));
    }

    #[tokio::test]
    async fn each_flipped_bit_makes_a_checkpoint_unreadable() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = store(&dir);
        store.write(&ORDERS, Offset(3), None, b"a state").await.expect("written");
        let path = store.path(ORDERS.projection);
        let whole = std::fs::read(&path).expect("there");
        for at in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 1;
            std::fs::write(&path, damaged).expect("written");
            // The last frame ends with padding, in which a flipped bit does no harm.
            let read = store.read(&ORDERS).ok().flatten();
            assert!(read.is_none() || at + 8 > whole.len(), "byte {at}: {read:?}");
        }
        for len in 0..whole.len() {
            std::fs::write(&path, &whole[..len]).expect("written");
            assert!(store.read(&ORDERS).is_err(), "it is truncated to {len} bytes");
        }
    }
}
