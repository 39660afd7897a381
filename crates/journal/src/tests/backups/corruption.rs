//! Corrupt files in a backup, and in the replica that is backed up.

use super::*;

#[test]
fn flipped_bit_is_reported_and_repaired_by_the_next_backup() {
    let mut healed = 0;
    for seed in 0..24 {
        catga_testkit::run(seed, async |_| {
            let mut rig = Rig::new(3).await;
            rig.back_up().await;
            let (effects, _) = effects_in_backup(&rig.files());
            let mut random = Random::new(seed);
            let paths = rig.paths();
            let path = &paths[random.below(paths.len())];
            let length = rig.host.disk().contents(path).expect("there").len();
            rig.host.disk().flip_bit(path, random.below(length) as u64).expect("there");
            let faults = rig.faults();
            assert!(faults.len() == 1 && faults[0].path == *path, "{path:?}: {faults:?}");
            let rejected = Backups::new(DIR).whole(&rig.files(), Which::Latest);
            let rejected = rejected.expect_err("it is corrupt").to_string();
            assert!(rejected.contains(&path.display().to_string()), "{rejected}");
            let (intact, read) = effects_in_backup(&rig.files());
            assert!(effects.starts_with(&intact), "nothing corrupt is passed on");
            assert!(read.is_err() || intact == effects, "{path:?}");

            rig.commit(5).await;
            let next = rig.back_up().await;
            assert_eq!(next.number, 2);
            check_restored(&rig.files(), Which::Latest, &rig.entries).await;
            let of_both = rig.host.disk().paths().contains(path) && rig.faults().is_empty();
            healed += usize::from(of_both);
        });
    }
    assert!(healed > 3, "{healed}");
}

#[test]
fn verification_reports_corrupt_missing_and_superfluous_files() {
    catga_testkit::run(1, async |_| {
        let rig = Rig::new(1).await;
        rig.back_up().await;
        let pieces: Vec<_> = rig.pieces().into_iter().collect();
        let all: BTreeSet<_> = rig.verify().into_iter().map(|report| report.path).collect();
        assert_eq!(all, rig.paths().into_iter().collect());
        rig.host.disk().flip_bit(&pieces[0], 9).expect("there");
        rig.host.disk().flip_bit(&pieces[2], 70).expect("there");
        rig.files().remove(&pieces[1]).expect("removed");
        for other in ["/backups/notes.txt", "/backups/pieces/other.history"] {
            rig.files().open(other.as_ref(), Open::Create).expect("made");
        }
        let reports = rig.verify();
        let about = |path: &PathBuf| {
            let mut found = reports.iter().filter(|report| report.path == *path);
            let found = found.next().expect("it is named").found.clone();
            found.unwrap_or_else(|fault| format!("WRONG: {fault}"))
        };
        assert!(about(&pieces[0]).contains("WRONG") && about(&pieces[2]).contains("WRONG"));
        assert!(about(&pieces[1]).contains("missing; backup 1 needs it"), "{reports:?}");
        assert!(about(&"/backups/notes.txt".into()).contains("superfluous"));
        assert!(about(&"/backups/pieces/other.history".into()).contains("superfluous"));
        assert_eq!(rig.faults().len(), 3);
        // The path is displayed separately.
        assert_eq!(about(&pieces[1]), "WRONG: is missing; backup 1 needs it");
        assert!(about(&pieces[0]).starts_with("WRONG: is corrupt at byte "), "{reports:?}");
        let rejected = Backups::new(DIR).whole(&rig.files(), Which::Latest).expect_err("corrupt");
        let told = rejected.to_string();
        let is_first = |piece: &PathBuf| {
            told.contains(&format!("nothing was restored: {}: is ", piece.display()))
        };
        assert!(pieces[..3].iter().any(is_first), "{told}");
        assert!(matches!(rejected, BackupError::Damaged { faults, .. } if faults.len() == 3));
        // Unknown files are left alone. Everything else is repaired.
        rig.back_up().await;
        assert_eq!(rig.faults(), []);
        assert!(rig.paths().contains(&"/backups/notes.txt".into()));
    });
}

#[test]
fn corrupt_manifest_does_not_hide_other_backups() {
    catga_testkit::run(1, async |_| {
        let rig = Rig::new(1).await;
        let (first, _, third) = (rig.back_up().await, rig.back_up().await, rig.back_up().await);
        rig.host.disk().flip_bit("/backups/00000002.backup", 99).expect("there");
        let mut list = Backups::new(DIR).list(&rig.files()).expect("backups");
        let corrupt = list.remove(&2).expect("it is listed").expect_err("corrupt").to_string();
        assert!(corrupt.starts_with("/backups/00000002.backup is corrupt"), "{corrupt}");
        let others = list.into_values().collect::<Result<Vec<_>, _>>().expect("whole");
        assert_eq!(others, [first, third]);
    });
}

#[test]
fn corrupt_segment_is_not_backed_up() {
    catga_testkit::run(1, async |_| {
        let rig = Rig::new(1).await;
        rig.replica.log().checkpoint().await.expect("a checkpoint");
        let segment = "/data/history/0000000000000001.history";
        rig.host.disk().flip_bit(segment, 300).expect("there");
        let corrupt = rig.try_back_up(Backups::new(DIR)).await.expect_err("corrupt").to_string();
        assert!(corrupt.contains("cannot back up a corrupt file of this node"), "{corrupt}");
        assert_eq!(listed(&rig.files()), []);
        rig.host.disk().flip_bit(segment, 300).expect("there");
        rig.back_up().await;
        check_restored(&rig.files(), Which::Latest, &rig.entries).await;
    });
}

/// Also not in the padding.
#[test]
fn every_modified_byte_of_a_piece_is_detected() {
    catga_testkit::run(1, async |_| {
        let rig = Rig::new(1).await;
        rig.back_up().await;
        let is_tail = |path: &&PathBuf| path.extension().is_some_and(|it| it == "tail");
        let tail = rig.pieces().iter().find(is_tail).expect("a tail").clone();
        let length = rig.host.disk().contents(&tail).expect("there").len();
        for byte in 0..length as u64 {
            rig.host.disk().flip_bit(&tail, byte).expect("there");
            let faults = rig.faults();
            assert!(faults.len() == 1 && faults[0].path == tail, "byte {byte}: {faults:?}");
            rig.host.disk().flip_bit(&tail, byte).expect("there");
        }
        assert_eq!(rig.faults(), []);
    });
}
