//! The manifest of a backup: a protobuf message, so that fields can be added, in a file with a
//! single frame.

use bytes::Bytes;
use catga_vocabulary::{NodeName, Position, Timestamp};
use prost::Message;

use super::Backup;
use super::stored_piece::{PieceKind, StoredPiece, length_of};
use crate::storage::checkpoint::manifest::{Manifest, Piece};

/// A backup: its origin, the manifest of its checkpoint, and the files with the pieces.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct BackupManifest {
    pub(super) number: u64,
    pub(super) cluster: String,
    pub(super) node: NodeName,
    pub(super) at: Timestamp,
    /// The number of pieces and bytes that were copied.
    pub(super) new: (u64, u64),
    pub(super) manifest: Manifest,
    /// The stored pieces of each file of the checkpoint, in the order of its manifest.
    pub(super) files: Vec<Vec<StoredPiece>>,
    /// Further files, by name.
    pub(super) attached: Vec<(String, Vec<StoredPiece>)>,
    pub(super) lacking: Vec<String>,
    /// The number of people in the list of erased people when the backup was made. It is 0 if the
    /// stored manifest lacks it.
    pub(super) erased: u64,
    /// True if later backups may thin it out.
    pub(super) is_thinned: bool,
    /// Where a log on a server continues after the checkpoint.
    pub(super) bookmark: Option<Bytes>,
    /// The [stamp](crate::Journal::stamp) of the last effect; none if the stored manifest lacks it.
    pub(super) stamp: Option<u64>,
    pub(super) holds_jobs: bool,
    pub(super) family: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct BackupMessage {
    #[prost(string, tag = "1")]
    cluster: String,
    #[prost(string, tag = "2")]
    node: String,
    #[prost(uint64, tag = "3")]
    at_ms: u64,
    #[prost(uint64, tag = "4")]
    new_pieces: u64,
    #[prost(uint64, tag = "5")]
    new_bytes: u64,
    #[prost(bytes = "bytes", tag = "6")]
    manifest: Bytes,
    /// In place of `files`, in a backup from before engine version 6: each file is one piece.
    #[prost(message, repeated, tag = "7")]
    whole_files: Vec<PieceMessage>,
    #[prost(uint64, tag = "8")]
    erased: u64,
    #[prost(message, repeated, tag = "9")]
    files: Vec<FileMessage>,
    #[prost(message, repeated, tag = "10")]
    attached: Vec<FileMessage>,
    #[prost(string, repeated, tag = "11")]
    lacking: Vec<String>,
    #[prost(bool, tag = "12")]
    is_thinned: bool,
    #[prost(bytes = "bytes", optional, tag = "13")]
    bookmark: Option<Bytes>,
    #[prost(fixed64, optional, tag = "14")]
    stamp: Option<u64>,
    #[prost(bool, tag = "15")]
    holds_jobs: bool,
    #[prost(fixed64, optional, tag = "16")]
    family: Option<u64>,
}

#[derive(Clone, PartialEq, Message)]
struct FileMessage {
    /// Empty for a file of the checkpoint.
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    pieces: Vec<PieceMessage>,
}

#[derive(Clone, PartialEq, Message)]
struct PieceMessage {
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(uint64, tag = "2")]
    length: u64,
    #[prost(bytes = "bytes", tag = "3")]
    hash: Bytes,
    #[prost(uint64, tag = "4")]
    born: u64,
}

impl BackupManifest {
    /// The public description.
    pub(crate) fn backup(&self) -> Backup {
        let incarnation = self.manifest.incarnation;
        let offset = self.manifest.offset();
        Backup {
            number: self.number,
            position: Position { incarnation, partition: 0, offset },
            at: self.at,
            cluster: self.cluster.clone(),
            node: self.node.clone(),
            pieces: self.stored().count() as u64,
            bytes: self.stored().map(|stored| stored.length).sum(),
            new_pieces: self.new.0,
            new_bytes: self.new.1,
            attached: self.attached.iter().map(|(name, _)| name.clone()).collect::<Vec<_>>(),
            lacking: self.lacking.clone(),
            stamp: self.stamp,
            holds_jobs: self.holds_jobs,
            family: self.family,
        }
    }

    /// The stored pieces of all files.
    pub(super) fn stored(&self) -> impl Iterator<Item = StoredPiece> {
        self.files.iter().chain(self.attached.iter().map(|(_, pieces)| pieces)).flatten().copied()
    }

    /// The files of the checkpoint, each with its stored length and pieces.
    pub(super) fn pieces(&self) -> Vec<(Piece, &[StoredPiece])> {
        let pieces = self.manifest.pieces().into_iter().zip(&self.files);
        pieces
            .map(|(piece, stored)| (piece.in_a_file_of(length_of(stored)), &stored[..]))
            .collect::<Vec<_>>()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let file = |name: &str, pieces: &[StoredPiece]| FileMessage {
            name: name.to_owned(),
            pieces: encode_pieces(pieces),
        };
        let message = BackupMessage {
            cluster: self.cluster.clone(),
            node: self.node.as_str().to_owned(),
            at_ms: self.at.as_millis(),
            new_pieces: self.new.0,
            new_bytes: self.new.1,
            manifest: self.manifest.encode(),
            whole_files: Vec::new(),
            erased: self.erased,
            files: self.files.iter().map(|pieces| file("", pieces)).collect(),
            attached: self
                .attached
                .iter()
                .map(|(name, pieces)| file(name, pieces))
                .collect::<Vec<_>>(),
            lacking: self.lacking.clone(),
            is_thinned: self.is_thinned,
            bookmark: self.bookmark.clone(),
            stamp: self.stamp,
            holds_jobs: self.holds_jobs,
            family: self.family,
        };
        message.encode_to_vec()
    }

    /// None if the bytes are not a manifest that this build can decode.
    pub(super) fn decode(number: u64, bytes: Bytes) -> Option<Self> {
        let message = BackupMessage::decode(bytes).ok()?;
        let mut backup = Self {
            number,
            cluster: message.cluster,
            node: NodeName::new(message.node),
            at: Timestamp::from_millis(message.at_ms),
            new: (message.new_pieces, message.new_bytes),
            manifest: Manifest::decode(&message.manifest)?,
            files: decode_pieces(&message.whole_files)?
                .into_iter()
                .map(|piece| vec![piece])
                .collect::<Vec<_>>(),
            attached: Vec::new(),
            lacking: message.lacking,
            erased: message.erased,
            is_thinned: message.is_thinned,
            holds_jobs: message.holds_jobs,
            bookmark: message.bookmark,
            stamp: message.stamp,
            family: message.family,
        };
        for file in message.files {
            backup.files.push(decode_pieces(&file.pieces)?);
        }
        for file in message.attached {
            backup.attached.push((file.name, decode_pieces(&file.pieces)?));
        }
        backup.stored().try_fold(0_u64, |sum, piece| sum.checked_add(piece.length))?;
        let kinds = backup.files.iter().map(|file| file.first().map(|first| first.kind));
        let fits =
            backup.manifest.pieces().iter().map(|piece| Some(PieceKind::of(piece))).eq(kinds);
        fits.then_some(backup)
    }
}

fn encode_pieces(pieces: &[StoredPiece]) -> Vec<PieceMessage> {
    let encode = |&StoredPiece { kind, length, hash, born }: &StoredPiece| PieceMessage {
        kind: kind as u32,
        length,
        hash: Bytes::copy_from_slice(&hash),
        born,
    };
    pieces.iter().map(encode).collect::<Vec<_>>()
}

fn decode_pieces(messages: &[PieceMessage]) -> Option<Vec<StoredPiece>> {
    let mut pieces = Vec::new();
    for piece in messages {
        let kind = PieceKind::of_code(piece.kind)?;
        let hash = piece.hash.as_ref().try_into().ok()?;
        pieces.push(StoredPiece { kind, length: piece.length, hash, born: piece.born });
    }
    Some(pieces)
}
