//! Corrupt files in a backup, and in the replica that is backed up.

use super::*;

#[test]
fn flipped_bit_is_reported_and_repaired_by_later_backups() {
    let mut healed = 0;
    for seed in 0..24 {
        catga_virtual_host::run(seed, async |_| {
            let mut fixture = Fixture::new(3).await;
            fixture.back_up().await;
            let (effects, _) = effects_in_backup(&fixture.files());
            let mut random = Random::new(seed);
            let paths = fixture.paths();
            let path = &paths[random.below(paths.len())];
            let length = fixture.host.disk().contents(path).expect("there").len();
            fixture.host.disk().flip_bit(path, random.below(length) as u64).expect("there");
            let faults = fixture.faults();
            assert!(faults.len() == 1 && faults[0].path == *path, "{path:?}: {faults:?}");
            let rejected = Backups::new(DIR).whole(&fixture.files(), Which::Latest);
            let rejected = rejected.expect_err("it is corrupt").to_string();
            assert!(rejected.contains(&path.display().to_string()), "{rejected}");
            let (intact, read) = effects_in_backup(&fixture.files());
            assert!(effects.starts_with(&intact), "nothing corrupt is passed on");
            assert!(read.is_err() || intact == effects, "{path:?}");

            fixture.commit(5).await;
            let next = fixture.back_up().await;
            assert_eq!(next.number, 2);
            // Each backup verifies one of the pieces that it shares.
            for _ in 0..next.pieces {
                fixture.back_up().await;
            }
            check_restored(&fixture.files(), Which::Latest, &fixture.entries).await;
            let of_both = fixture.host.disk().paths().contains(path) && fixture.faults().is_empty();
            healed += usize::from(of_both);
        });
    }
    assert!(healed > 3, "{healed}");
}

#[test]
fn no_backup_shares_a_piece_that_was_emptied() {
    for number in 0..3 {
        catga_virtual_host::run(1, async |_| {
            let mut fixture = Fixture::new(3).await;
            fixture.back_up().await;
            let pieces = fixture.pieces();
            let mut shared =
                pieces.iter().filter(|it| it.extension().is_some_and(|it| it != "engine"));
            let path = shared.nth(number).expect("three pieces");
            fixture.files().remove(path).expect("removed");
            fixture.files().open(path, Open::Create).expect("made");
            fixture.commit(5).await;
            fixture.back_up().await;
            check_restored(&fixture.files(), Which::Latest, &fixture.entries).await;
        });
    }
}

#[test]
fn verification_reports_corrupt_missing_and_superfluous_files() {
    catga_virtual_host::run(1, async |_| {
        let fixture = Fixture::new(1).await;
        fixture.back_up().await;
        let pieces: Vec<_> = fixture.pieces().into_iter().collect();
        let all: BTreeSet<_> = fixture.verify().into_iter().map(|report| report.path).collect();
        assert_eq!(all, fixture.paths().into_iter().collect());
        fixture.host.disk().flip_bit(&pieces[0], 9).expect("there");
        fixture.host.disk().flip_bit(&pieces[2], 70).expect("there");
        fixture.files().remove(&pieces[1]).expect("removed");
        for other in ["/backups/notes.txt", "/backups/pieces/other.history"] {
            fixture.files().open(other.as_ref(), Open::Create).expect("made");
        }
        let reports = fixture.verify();
        let about = |path: &PathBuf| {
            let mut found = reports.iter().filter(|report| report.path == *path);
            let found = found.next().expect("it is named").found.clone();
            found.unwrap_or_else(|fault| format!("WRONG: {fault}"))
        };
        assert!(about(&pieces[0]).contains("WRONG") && about(&pieces[2]).contains("WRONG"));
        assert!(about(&pieces[1]).contains("missing; backup 1 needs it"), "{reports:?}");
        assert!(about(&"/backups/notes.txt".into()).contains("superfluous"));
        assert!(about(&"/backups/pieces/other.history".into()).contains("superfluous"));
        assert_eq!(fixture.faults().len(), 3);
        // The path is displayed separately.
        assert_eq!(about(&pieces[1]), "WRONG: is missing; backup 1 needs it");
        assert!(about(&pieces[0]).starts_with("WRONG: is corrupt at byte "), "{reports:?}");
        let rejected =
            Backups::new(DIR).whole(&fixture.files(), Which::Latest).expect_err("corrupt");
        let told = rejected.to_string();
        let is_first = |piece: &PathBuf| {
            told.contains(&format!("nothing was restored: {}: is ", piece.display()))
        };
        assert!(pieces[..3].iter().any(is_first), "{told}");
        assert!(matches!(rejected, BackupError::Damaged { faults, .. } if faults.len() == 3));
        // Unknown files are left alone. Everything else is repaired, since each backup verifies one shared piece.
        for _ in 0..=pieces.len() {
            fixture.back_up().await;
        }
        assert_eq!(fixture.faults(), []);
        assert!(fixture.paths().contains(&"/backups/notes.txt".into()));
    });
}

#[test]
fn corrupt_manifest_does_not_hide_other_backups() {
    catga_virtual_host::run(1, async |_| {
        let fixture = Fixture::new(1).await;
        let (first, _, third) =
            (fixture.back_up().await, fixture.back_up().await, fixture.back_up().await);
        fixture.host.disk().flip_bit("/backups/00000002.backup", 99).expect("there");
        let mut list = Backups::new(DIR).list(&fixture.files()).expect("backups");
        let corrupt = list.remove(&2).expect("it is listed").expect_err("corrupt").to_string();
        assert!(corrupt.starts_with("/backups/00000002.backup is corrupt"), "{corrupt}");
        let others = list.into_values().collect::<Result<Vec<_>, _>>().expect("whole");
        assert_eq!(others, [first, third]);
    });
}

#[test]
fn corrupt_segment_is_not_backed_up() {
    catga_virtual_host::run(1, async |_| {
        let fixture = Fixture::new(1).await;
        fixture.replica.log().checkpoint().await.expect("a checkpoint");
        let segment = "/data/history/0000000000000001.history";
        fixture.host.disk().flip_bit(segment, 300).expect("there");
        let corrupt =
            fixture.try_back_up(Backups::new(DIR)).await.expect_err("corrupt").to_string();
        assert!(corrupt.contains("cannot back up a corrupt file of this node"), "{corrupt}");
        assert_eq!(listed(&fixture.files()), []);
        fixture.host.disk().flip_bit(segment, 300).expect("there");
        fixture.back_up().await;
        check_restored(&fixture.files(), Which::Latest, &fixture.entries).await;
    });
}

/// Also not in the padding.
#[test]
fn every_modified_byte_of_a_piece_is_detected() {
    catga_virtual_host::run(1, async |_| {
        let mut fixture = Fixture::new(1).await;
        fixture.append(10).await;
        fixture.back_up().await;
        let is_tail = |path: &&PathBuf| path.extension().is_some_and(|it| it == "tail");
        let tail = fixture.pieces().iter().find(is_tail).expect("a tail").clone();
        let length = fixture.host.disk().contents(&tail).expect("there").len();
        for byte in 0..length as u64 {
            fixture.host.disk().flip_bit(&tail, byte).expect("there");
            let faults = fixture.faults();
            assert!(faults.len() == 1 && faults[0].path == tail, "byte {byte}: {faults:?}");
            fixture.host.disk().flip_bit(&tail, byte).expect("there");
        }
        assert_eq!(fixture.faults(), []);
    });
}
