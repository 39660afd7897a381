use std::path::Path;
use std::sync::Arc;

use catga_fuzz::{Choices, allocated};
use catga_host::{Files, Open};
use catga_virtual_host::disk::SimDisk;

use super::super::manifest::Piece;
use super::super::{CheckpointStore, Manifest, OutgoingPieces, Staging};
use super::directory::{DIR, files, put, runtime};
use crate::storage::segment::{FileKind, SegmentReader};
use crate::{Incoming, Outgoing};

/// The memory that a part needs beyond its contents, with some margin.
const READ_BYTES: usize = 300 << 10;

/// The maximum size of a part.
const PART: usize = 3000;

fn read(files: &dyn Files, path: &Path) -> Vec<u8> {
    let file = files.open(path, Open::Read).expect("a file");
    let mut bytes = vec![0; usize::try_from(file.len().expect("known")).expect("short")];
    file.read_at(&mut bytes, 0).expect("read");
    bytes
}

/// Compares the headers and the frames of two files, without padding.
fn assert_same(kept: &[u8], offered: &[u8], kind: FileKind) {
    let read = |bytes: &[u8]| {
        let disk = SimDisk::new(1);
        let path = Path::new("/file");
        disk.open(path, Open::Create).expect("a file").write_at(bytes, 0).expect("written");
        let reader = SegmentReader::open(&disk, path, kind).expect("a head");
        let mut scan = reader.scan();
        let mut frames = Vec::new();
        while let Some(frame) = scan.next().expect("readable") {
            frames.push(frame);
        }
        (reader.head(), frames, scan.tail().expect("readable"))
    };
    assert_eq!(read(kept), read(offered));
}

/// Whatever is sent in place of a piece, the received piece equals the offered one, or an error is
/// reported. A sender that never completes a piece gets an error in the end.
#[test]
fn received_pieces_equal_the_offered_ones() {
    let runtime = runtime();
    let modified = put(&runtime, &files());
    let sender = CheckpointStore::new(Arc::clone(&modified), DIR.into());
    let (checkpoint, durable) =
        runtime.block_on(sender.open()).expect("it is whole").expect("there is one");
    let incarnation = checkpoint.incarnation;
    let manifest = Manifest::of(incarnation, checkpoint.index, &checkpoint.engine, &durable);
    assert!(manifest.pieces().len() > 3, "{manifest:?}");
    let mut sends =
        OutgoingPieces::open(sender, &manifest, durable.index).expect("the pieces are there");
    let offered: Vec<Vec<u8>> = (0..)
        .zip(manifest.pieces())
        .map(|(piece, known)| {
            let length = usize::try_from(known.length()).expect("it is short");
            let whole = sends.read(crate::PieceOffset { piece, offset: 0 }, length);
            whole.expect("it is there").to_vec()
        })
        .collect();
    catga_fuzz::target!(300, 512, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let empty = put(&runtime, &[]);
        let receiver = CheckpointStore::new(Arc::clone(&empty), DIR.into());
        let nothing = runtime.block_on(receiver.empty()).expect("made");
        let staging = Arc::new(Staging::new(receiver));
        let begun = runtime.block_on(staging.receive(Some(&manifest), 5, &nothing));
        let mut incoming = begun.expect("nothing contradicts it");
        for _ in 0..200 {
            let Some(wanted) = incoming.wanted() else { break };
            let piece = &offered[wanted.piece as usize];
            let from = usize::try_from(wanted.offset).expect("it is short");
            let to = piece.len().min(from + 1 + choices.below(PART));
            // A whole part once the input is used up, so that the transfer ends.
            let to = if choices.is_over() { piece.len() } else { to };
            let mut part = piece[from..to].to_vec();
            let mut at = wanted;
            match choices.byte() {
                1..40 => choices.change(&mut part),
                40..50 => at.offset = choices.number(),
                50..60 => at.piece = choices.byte().into(),
                _ => {}
            }
            let take = || runtime.block_on(incoming.take(at, &part));
            let (taken, memory) = allocated(take);
            let most = READ_BYTES + 4 * piece.len();
            assert!(memory.largest <= most, "{memory:?} of {} bytes", piece.len());
            if let Err(fault) = taken {
                assert!(!fault.message().is_empty());
            }
        }
        assert_eq!(incoming.wanted(), None, "the transfer did not end");
        for (piece, offered) in manifest.pieces().iter().zip(&offered) {
            let path = staging.path(piece).expect("it is here");
            let kept = read(&*empty, &path);
            assert_eq!(kept.len(), offered.len(), "{piece:?}");
            match piece {
                Piece::Engine(_) => assert_eq!(kept, *offered),
                Piece::Table(_) => assert_same(&kept, offered, FileKind::Index),
                Piece::Sealed(_) | Piece::Tail(_) => assert_same(&kept, offered, FileKind::History),
            }
        }
    });
}
