use catga_fuzz::{Choices, allocated};
use catga_vocabulary::{NodeName, Timestamp};

use super::ErasedPeople;
use super::erased_people::Origin;
use super::manifest::BackupManifest;
use super::stored_piece::{PieceKind, StoredPiece};
use crate::storage::checkpoint::fuzz::formats::manifest;

fn backup(choices: &mut Choices<'_>) -> BackupManifest {
    let manifest = manifest(choices);
    let mut file = |kind| -> Vec<StoredPiece> {
        let count = 1 + choices.below(3);
        (0..count)
            .map(|_| StoredPiece::of_bytes(kind, &[choices.byte()], choices.number()))
            .collect()
    };
    BackupManifest {
        number: 1,
        files: manifest.pieces().iter().map(|piece| file(PieceKind::of(piece))).collect(),
        attached: vec![("view".to_owned(), file(PieceKind::Attached))],
        manifest,
        cluster: "shop".to_owned(),
        node: NodeName::new("node1"),
        at: Timestamp::from_millis(choices.number()),
        new: (choices.number(), choices.number()),
        lacking: vec!["sales".to_owned()],
        erased: choices.number(),
        is_thinned: choices.flip(),
        holds_jobs: choices.flip(),
        bookmark: choices.flip().then(|| "bookmark".into()),
        stamp: choices.flip().then(|| choices.number()),
        family: choices.flip().then(|| choices.number()),
    }
}

#[test]
fn backup_manifest_round_trips_or_is_rejected() {
    catga_fuzz::target!(1_000, 1024, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let backup = backup(&mut choices);
        let mut bytes = backup.encode();
        assert_eq!(BackupManifest::decode(1, bytes.clone().into()), Some(backup));
        choices.change(&mut bytes);
        let (read, memory) = allocated(|| BackupManifest::decode(1, bytes.clone().into()));
        assert!(memory.largest <= 64 * bytes.len() + 1024, "{memory:?}");
        if let Some(read) = read {
            assert!(read.pieces().iter().all(|(_, stored)| !stored.is_empty()));
            assert!(read.stored().all(|it| StoredPiece::of_name(&it.name()) == Some(it)));
            assert_eq!(BackupManifest::decode(1, read.encode().into()), Some(read));
        }
    });
}

#[test]
fn list_of_erased_people_round_trips_or_is_rejected() {
    catga_fuzz::target!(1_000, 256, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut list = ErasedPeople::default();
        for _ in 0..choices.below(8) {
            let origin = Origin { family: choices.number(), incarnation: choices.number() };
            list.add(choices.byte().to_string(), choices.flip().then_some(origin));
        }
        let decode = |bytes: Vec<u8>| ErasedPeople::decode(bytes.into(), "list".as_ref()).ok();
        let mut bytes = list.encode();
        assert_eq!(decode(bytes.clone()), Some(list));
        choices.change(&mut bytes);
        if let Some(read) = decode(bytes) {
            assert_eq!(decode(read.encode()), Some(read));
        }
    });
}
