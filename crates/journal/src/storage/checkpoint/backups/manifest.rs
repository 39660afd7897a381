//! The manifest of a backup: a protobuf message, so that fields can be added, in a file with a
//! single frame.

use bytes::Bytes;
use catga_core::{NodeName, Position, Timestamp};
use prost::Message;

use super::Backup;
use super::stored_piece::{PieceKind, StoredPiece};
use crate::gather::Gather;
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
    /// The files of the manifest's pieces, in the same order.
    pub(super) stored: Vec<StoredPiece>,
    /// The number of people in the list of erased people when the backup was made. It is 0 in the
    /// backups of builds that did not record it.
    pub(super) erased: u64,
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
    #[prost(message, repeated, tag = "7")]
    pieces: Vec<PieceMessage>,
    #[prost(uint64, tag = "8")]
    erased: u64,
}

#[derive(Clone, PartialEq, Message)]
struct PieceMessage {
    #[prost(uint32, tag = "1")]
    kind: u32,
    #[prost(uint64, tag = "2")]
    length: u64,
    #[prost(bytes = "bytes", tag = "3")]
    hash: Bytes,
}

impl BackupManifest {
    /// The public description.
    pub(crate) fn backup(&self) -> Backup {
        let (incarnation, offset) = (self.manifest.incarnation, self.manifest.offset());
        Backup {
            number: self.number,
            position: Position { incarnation, partition: 0, offset },
            at: self.at,
            cluster: self.cluster.clone(),
            node: self.node.clone(),
            pieces: self.stored.len() as u64,
            bytes: self.stored.iter().map(|stored| stored.length).sum(),
            new_pieces: self.new.0,
            new_bytes: self.new.1,
        }
    }

    /// The pieces with their files, each with the length of its file.
    pub(super) fn pieces(&self) -> Vec<(Piece, StoredPiece)> {
        let pieces = self.manifest.pieces().into_iter().zip(&self.stored);
        pieces.map(|(piece, stored)| (piece.in_a_file_of(stored.length), *stored)).gather()
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let stored = |stored: &StoredPiece| PieceMessage {
            kind: stored.kind as u32,
            length: stored.length,
            hash: Bytes::copy_from_slice(&stored.hash),
        };
        let message = BackupMessage {
            cluster: self.cluster.clone(),
            node: self.node.as_str().to_owned(),
            at_ms: self.at.as_millis(),
            new_pieces: self.new.0,
            new_bytes: self.new.1,
            manifest: self.manifest.encode(),
            pieces: self.stored.iter().map(stored).gather(),
            erased: self.erased,
        };
        message.encode_to_vec()
    }

    /// None if the bytes are not a manifest that this build can decode.
    pub(super) fn decode(number: u64, bytes: Bytes) -> Option<Self> {
        let message = BackupMessage::decode(bytes).ok()?;
        let manifest = Manifest::decode(&message.manifest)?;
        let mut stored = Vec::new();
        for piece in &message.pieces {
            let (kind, length) = (PieceKind::of_code(piece.kind)?, piece.length);
            stored.push(StoredPiece { kind, length, hash: piece.hash.as_ref().try_into().ok()? });
        }
        let kinds = stored.iter().map(|stored| stored.kind);
        if !manifest.pieces().iter().map(PieceKind::of).eq(kinds) {
            return None;
        }
        Some(Self {
            number,
            cluster: message.cluster,
            node: NodeName::new(message.node),
            at: Timestamp::from_millis(message.at_ms),
            new: (message.new_pieces, message.new_bytes),
            manifest,
            stored,
            erased: message.erased,
        })
    }
}
