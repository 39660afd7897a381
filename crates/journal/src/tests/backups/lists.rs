//! Backups whose files are lists of pieces.

use super::*;
use crate::storage::archive::WRITES_PLAIN;
use crate::storage::objects::memory_file;

/// An empty node whose history fits into one segment.
async fn with_one_segment(seed: u64) -> Fixture {
    let host = machine(SimDisk::new(seed), seed);
    let disk = DiskOptions::new(host.files(), "/data".into());
    let options = options().with_incarnation(7).with_disk(disk);
    let replica = scripted_replica_on(host.clone(), options).await.expect("a new disk");
    Fixture { host, replica, random: Random::new(seed), entries: Vec::new() }
}

#[test]
fn growing_segment_is_sent_in_ranges_and_its_list_stays_short() {
    catga_virtual_host::run(1, async |_| {
        let mut fixture = with_one_segment(1).await;
        open_session(&*fixture.replica, 1).await.expect("a session");
        for _ in 0..50 {
            fixture.append(100_000).await;
        }
        let (_, backups) = bucket::Bucket::with_backups();
        assert!(fixture.back_up_after(0, &backups).await.bytes > 5_000_000);
        for _ in 0..40 {
            let backup = fixture.back_up_after(0, &backups).await;
            assert!(backup.new_bytes < 30_000 && backup.pieces < 32, "{backup:?}");
        }
        check_restored_from(&backups, &fixture.files(), Which::Latest, &fixture.entries).await;

        // The next leader has the same records in other batches.
        let next = with_one_segment(2).await;
        fixture.append(100_000).await;
        next.replica.log().apply(&fixture.entries).expect("applied");
        assert!(next.try_back_up(backups.clone()).await.expect("a backup").pieces < 6);
        check_restored_from(&backups, &next.files(), Which::Latest, &fixture.entries).await;
    });
}

#[test]
fn remembered_messages_are_not_sent_again_when_they_move_in_the_engine() {
    catga_virtual_host::run(1, async |_| {
        let fixture = with_one_segment(1).await;
        open_session(&*fixture.replica, 1).await.expect("a session");
        let commit = async |id: u64| {
            fixture
                .replica
                .commit(append(SessionId(1), id, "appended/1"))
                .await
                .expect("a verdict");
        };
        for id in 1000..11_000 {
            commit(id).await;
        }
        fixture.back_up().await;
        let before = fixture.pieces();
        commit(11_000).await;
        fixture.back_up().await;

        let engine_bytes = |pieces: BTreeSet<PathBuf>| -> usize {
            let of_engine =
                pieces.iter().filter(|path| path.extension() == Some("engine".as_ref()));
            of_engine.map(|path| fixture.host.disk().contents(path).expect("a piece").len()).sum()
        };
        let added = engine_bytes(&fixture.pieces() - &before);
        let whole = engine_bytes(before);
        assert!(whole > 200_000 && added < whole / 2, "{added} of {whole} bytes");
        check_restored(&fixture.files(), Which::Latest, &fixture.replica.log().delivered()).await;
    });
}

#[test]
fn only_the_changed_part_of_an_attached_file_is_sent() {
    catga_virtual_host::run(1, async |_| {
        let mut fixture = Fixture::new(1).await;
        let mut view = noise(&mut fixture.random, 1_000_000);
        let with =
            |view: &[u8]| Backups::new(DIR).attach("view", memory_file(view.to_vec().into()));
        let new = fixture.try_back_up(with(&view)).await.expect("a backup");
        assert!(new.attached == ["view"] && new.lacking.is_empty(), "{new:?}");
        view[300_000] ^= 1;
        let changed = fixture.try_back_up(with(&view)).await.expect("a backup");
        assert!(changed.new_bytes < 300_000, "{changed:?}");
        assert_eq!(fixture.faults(), []);
        let files = fixture.files();
        for number in 1..=2 {
            check_restored(&files, Which::Number(number), &fixture.entries).await;
        }
        assert_eq!(effects_in_backup(&files).0.len() as u64, changed.position.offset.0);
        let whole = Backups::new(DIR).whole(&files, Which::Latest).expect("it is whole");
        whole.restore_attached("view", &*files, "/data/view".as_ref()).await.expect("restored");
        assert!(fixture.host.disk().contents("/data/view").expect("there") == view);
    });
}

#[test]
fn corrupt_piece_is_repaired_in_its_turn_and_a_missing_one_at_once() {
    catga_virtual_host::run(1, async |_| {
        let mut fixture = with_one_segment(1).await;
        open_session(&*fixture.replica, 1).await.expect("a session");
        fixture.append(10).await;
        let first = fixture.back_up().await;
        for path in fixture.pieces() {
            fixture.host.disk().flip_bit(&path, 9).expect("there");
            assert_eq!(fixture.faults().len(), 1);
            for _ in 0..first.pieces {
                fixture.back_up().await;
            }
            assert_eq!(fixture.faults(), []);
            fixture.files().remove(&path).expect("removed");
            assert_eq!(fixture.back_up().await.new_pieces, 1);
            assert_eq!(fixture.faults(), []);
        }
    });
}

#[test]
fn compressed_segment_replaces_the_plain_one() {
    catga_virtual_host::run(1, async |_| {
        let mut fixture = Fixture::new(1).await;
        // An open transfer keeps the compressor from replacing the segment.
        let snapshot = fixture.replica.log().checkpoint().await.expect("a checkpoint");
        let open_transfer = fixture.replica.log().pieces().open(&snapshot).expect("its pieces");
        let mut effect = fixture.next_effect();
        effect.events[0].payload = vec![b'a'; 200_000].into();
        fixture.count(effect).await;
        WRITES_PLAIN.set(true);
        assert!(fixture.back_up().await.bytes > 200_000);
        WRITES_PLAIN.set(false);
        drop(open_transfer);
        fixture.host.advance(Duration::from_secs(60)).await;
        assert!(fixture.back_up().await.bytes < 100_000);
        for number in 1..=2 {
            check_restored(&fixture.files(), Which::Number(number), &fixture.entries).await;
        }
    });
}
