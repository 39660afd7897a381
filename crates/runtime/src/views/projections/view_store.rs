//! Owns the files of a node's projections: one checkpoint and one proof for each.
//!
//! In go an encoded state with its offset, and its [`Proof`]. Out come the same, unless the file is corrupt or belongs
//! to another projection, version or incarnation. The projector decides whether they are used.

#[cfg(test)]
mod fuzz;

use std::io::{ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use catga_host::Files;
use catga_journal::segment::{
    FileKind, PayloadReader, PayloadWriter, SegmentError, read_whole, write_whole,
};
use prost::Message;

use crate::base::named_files::{NamedFiles, ReadError, WriteError, check_layout};
use crate::views::provenance::Proof;

/// The layout of a checkpoint within its file.
const LAYOUT: u32 = 1;

/// The length of the numbers before the name.
const FIXED_BYTES: usize = 20;

/// Stores the checkpoints of a node's projections in a directory, one file for each projection, and one with
/// the proof of its origin.
///
/// A clean shutdown writes a last checkpoint, so that the next start folds no event again. After a crash,
/// a start folds at most the largest of: 10,000 effects or events, as many bytes of events as the
/// checkpoint has, and the events of the last 10 s; after writes failed on a full disk, all since the last
/// checkpoint. A checkpoint that is corrupt, or of another version or journal, is not used: all
/// events are folded again. Once events are forgotten, an I/O error on a checkpoint prevents the start.
#[derive(Clone, Debug)]
pub struct ViewStore(NamedFiles);

/// Identifies the projection, its version and the journal of a checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CheckpointKey {
    pub(crate) projection: &'static str,
    pub(crate) version: u32,
    /// The incarnation of the journal.
    pub(crate) incarnation: u64,
}

impl ViewStore {
    /// A store in the directory `dir`, which is created with the first checkpoint.
    pub fn new(files: Arc<dyn Files>, dir: impl Into<PathBuf>) -> Self {
        Self(NamedFiles::new(files, dir, ".view"))
    }

    /// Gives the checkpoint its proof, if an earlier process has ended before that. Blocks.
    pub(crate) fn recover(&self, key: &CheckpointKey) -> Result<(), ReadError> {
        let passing = |error: ReadError| if error.may_pass() { Err(error) } else { Ok(false) };
        if self.has_state_of_next_proof(key).or_else(passing)? {
            self.promote_next_proof(key)?;
        }
        Ok(())
    }

    /// True if the checkpoint is the one whose proof waits beside it, whatever its version.
    fn has_state_of_next_proof(&self, key: &CheckpointKey) -> Result<bool, ReadError> {
        let Some(next) = self.read_proof_at(&self.next_proof_path(key))? else { return Ok(false) };
        let key = CheckpointKey { version: next.version, incarnation: next.incarnation, ..*key };
        let Some(file) = self.open(&key)? else { return Ok(false) };
        let offset = file.head().first;
        file.finish()?;
        Ok(offset == next.offset)
    }

    fn promote_next_proof(&self, key: &CheckpointKey) -> Result<(), SegmentError> {
        let path = self.proof_path(key);
        let renamed = self.0.files.rename(&self.next_proof_path(key), &path);
        renamed.map_err(|source| SegmentError::Io { path, source })
    }

    /// Opens the last checkpoint at the start of its state. Its header has the offset, and as its note the
    /// [stamp](crate::base::stamp::stamp), or zero from an earlier release. Blocks.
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
            // Corruption must not pass for another version.
            file.finish()?;
            return Err(error);
        }
        Ok(Some(file))
    }

    /// Begins a checkpoint beside the last one. The caller adds the state, and finishes the file. Blocks.
    pub(crate) async fn create(&self, key: &CheckpointKey) -> Result<PayloadWriter, WriteError> {
        self.0.create_dir().await?;
        let mut file = PayloadWriter::create(Arc::clone(&self.0.files), &self.new_path(key))?;
        // `finish` reports an error.
        let _ = file.write_all(&encode(key));
        Ok(file)
    }

    /// Stores the first checkpoint of a view that was folded from the first event. A crash leaves no checkpoint with
    /// the proof of another one, and none without a proof. Blocks.
    pub(crate) async fn write_first(
        &self,
        key: &CheckpointKey,
        proof: &Proof,
        state: PayloadWriter,
    ) -> Result<(), WriteError> {
        let path = self.path(key.projection);
        if let Err(ReadError::OtherVersion(_) | ReadError::OtherIncarnation(_)) = self.open(key) {
            // A rollback may need the former checkpoint, so its proof stays as long as it does.
            self.write_proof_at(&self.next_proof_path(key), proof).await?;
            state.rename(&path).await?;
            self.promote_next_proof(key)?;
            return Ok(self.0.sync().await?);
        }
        self.remove(key).await?;
        self.write_proof(key, proof).await?;
        Ok(state.rename(&path).await?)
    }

    /// Replaces a checkpoint of the same view. A crash may leave the new state with the former proof, so a proof with
    /// a finding is also written before the state. Blocks.
    pub(crate) async fn write_next(
        &self,
        key: &CheckpointKey,
        proof: &Proof,
        state: PayloadWriter,
    ) -> Result<(), WriteError> {
        if proof.has_finding() {
            // Another executable may have folded the former state.
            let mut early = proof.clone();
            early.build = Some(0);
            self.write_proof(key, &early).await?;
        }
        state.rename(&self.path(key.projection)).await?;
        self.write_proof(key, proof).await
    }

    /// Reads the proof of the checkpoint; none if a release without proofs has written that. Blocks.
    pub(crate) fn read_proof(&self, key: &CheckpointKey) -> Result<Option<Proof>, ReadError> {
        let proof = self.read_proof_at(&self.proof_path(key))?;
        Ok(proof.filter(|it| (it.version, it.incarnation) == (key.version, key.incarnation)))
    }

    fn read_proof_at(&self, path: &Path) -> Result<Option<Proof>, ReadError> {
        let found = read_whole(&*self.0.files, path, FileKind::View)?;
        Ok(found.map(|(_, content)| Proof::decode(&*content)).transpose()?)
    }

    /// Replaces the proof. It has a file of its own, so that earlier releases can read the checkpoint. Blocks.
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

    /// Removes the checkpoint, and a proof that waits for another one. Blocks.
    async fn remove(&self, key: &CheckpointKey) -> Result<(), SegmentError> {
        for path in [self.path(key.projection), self.next_proof_path(key)] {
            match self.0.files.remove(&path) {
                Err(source) if source.kind() != ErrorKind::NotFound => {
                    return Err(SegmentError::Io { path, source });
                }
                _ => {}
            }
        }
        self.0.sync().await
    }

    /// Differs from the temporary path of the proof, which is written meanwhile.
    fn new_path(&self, key: &CheckpointKey) -> PathBuf {
        self.path(key.projection).with_extension("state.new")
    }

    /// Where a proof waits until its checkpoint has replaced that of another version.
    fn next_proof_path(&self, key: &CheckpointKey) -> PathBuf {
        self.path(key.projection).with_extension("next-proof")
    }

    pub(crate) fn proof_path(&self, key: &CheckpointKey) -> PathBuf {
        self.path(key.projection).with_extension("view-proof")
    }

    /// Lists the checkpoints of all but these projections, for the log. Blocks.
    pub(crate) fn others(&self, projections: &[&str]) -> Vec<String> {
        self.0.others(projections).unwrap_or_default()
    }

    /// The directory for the snapshots of aggregates, within that of the checkpoints.
    pub(crate) fn snapshot_files(&self) -> NamedFiles {
        self.0.within("snapshots", ".snapshot")
    }

    /// The directory that has how far searches of the history have come, within that of the checkpoints.
    pub(crate) fn bookmark_files(&self) -> NamedFiles {
        self.0.within("bookmarks", ".bookmark")
    }

    pub(crate) fn path(&self, projection: &str) -> PathBuf {
        self.0.path(projection)
    }
}

/// Encodes, in little-endian: the layout (u32), the version (u32), the length of the name (u32), the incarnation
/// (u64) and the name. The state follows.
fn encode(key: &CheckpointKey) -> Vec<u8> {
    let name = key.projection.as_bytes();
    let mut content = Vec::with_capacity(FIXED_BYTES + name.len());
    content.put_u32_le(LAYOUT);
    content.put_u32_le(key.version);
    content.put_u32_le(u32::try_from(name.len()).expect("a name is a few bytes"));
    content.put_u64_le(key.incarnation);
    content.put_slice(name);
    content
}

/// Reads the rest of `file` into memory, and verifies all of it.
pub(crate) fn read_rest(mut file: PayloadReader) -> Result<Bytes, SegmentError> {
    let rest = read_upto(&mut file, usize::MAX);
    file.finish().map(|()| rest)
}

/// Empty after an error, which `finish` reports.
fn read_upto(file: &mut PayloadReader, len: usize) -> Bytes {
    let mut bytes = vec![0; file.unread().min(len as u64) as usize];
    file.read_exact(&mut bytes).map(|()| Bytes::from(bytes)).unwrap_or_default()
}

/// Reads up to the state, if the checkpoint belongs to `key`.
fn check_key(file: &mut PayloadReader, key: &CheckpointKey) -> Result<(), ReadError> {
    let mut content = read_upto(file, FIXED_BYTES);
    check_layout(&mut content, LAYOUT)?;
    let version = content.try_get_u32_le()?;
    let name_len = content.try_get_u32_le()? as usize;
    let incarnation = content.try_get_u64_le()?;
    let name = read_upto(file, name_len);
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

#[cfg(test)]
mod tests {
    use catga_core::Offset;
    use catga_host::Disk;

    use super::*;

    const ORDERS: CheckpointKey =
        CheckpointKey { projection: "orders/Böok", version: 2, incarnation: 7 };

    impl ViewStore {
        /// A state of more than a few bytes gets several frames.
        pub(super) async fn write(
            &self,
            key: &CheckpointKey,
            (offset, stamp): (Offset, Option<u64>),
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
            store.write(&ORDERS, (offset, None), state.as_bytes()).await.expect("written");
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
        assert_eq!(store.others(&["y"]), ["x.view"]);
        assert_eq!(store.others(&["x"]), [""; 0]);
    }

    /// `GOLDEN_VIEW_FRAMES=DIR` writes such a directory.
    #[tokio::test]
    async fn a_checkpoint_of_several_frames_keeps_its_format() {
        let key = CheckpointKey { projection: "orders", ..ORDERS };
        let state = b"a state".repeat(9);
        let dir = tempfile::tempdir().expect("a directory");
        let new = std::env::var_os("GOLDEN_VIEW_FRAMES").map_or(dir.path().to_owned(), Into::into);
        let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/golden/view-frames");
        let [new, golden] = [new, golden].map(|dir| ViewStore::new(Arc::new(Disk), dir));
        new.write(&key, (Offset(3), Some(5)), &state).await.expect("written");
        assert_eq!(golden.read(&key).expect("readable"), Some((Offset(3), state.into())));
        let bytes = |store: &ViewStore| std::fs::read(store.path("orders")).expect("there");
        assert_eq!(bytes(&new), bytes(&golden));
    }

    #[tokio::test]
    async fn each_flipped_bit_makes_a_checkpoint_unreadable() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = store(&dir);
        store.write(&ORDERS, (Offset(3), None), b"a state").await.expect("written");
        let path = store.path(ORDERS.projection);
        let whole = std::fs::read(&path).expect("there");
        for at in 0..whole.len() {
            let mut damaged = whole.clone();
            damaged[at] ^= 1;
            std::fs::write(&path, damaged).expect("written");
            // The last frame ends with padding.
            let read = store.read(&ORDERS).ok().flatten();
            assert!(read.is_none() || at + 8 > whole.len(), "byte {at}: {read:?}");
        }
        for len in 0..whole.len() {
            std::fs::write(&path, &whole[..len]).expect("written");
            assert!(store.read(&ORDERS).is_err(), "it is truncated to {len} bytes");
        }
    }
}
