//! Backups that a power failure or a failing disk interrupts.

use catga_fuzz::by_tier;

use super::*;

#[test]
fn power_failure_leaves_only_complete_backups() {
    let mut found = [0; 3];
    for seed in by_tier(1..2, 0..3) {
        let (recording, entries, done) = catga_virtual_host::run(seed, async |_| {
            let mut fixture = Fixture::new(seed).await;
            fixture.back_up().await;
            fixture.commit(25).await;
            fixture.host.disk().record();
            fixture.back_up().await;
            let second = fixture.host.disk().recorded();
            fixture.commit(10).await;
            fixture.try_back_up(Backups::new(DIR).keep(1)).await.expect("a backup");
            let third = fixture.host.disk().recorded();
            (fixture.host.disk().recording().expect("it records"), fixture.entries, [second, third])
        });
        for state in CrashStates::new(recording, seed).random(2) {
            catga_virtual_host::run(seed, async |_| {
                let after = (state.after, state.lost);
                let host = machine(state.disk, seed);
                let files: Arc<dyn Files> = host.files();
                let reports = Backups::new(DIR).verify(&files).expect("backups");
                let wrong: Vec<_> = reports.iter().filter(|it| it.found.is_err()).collect();
                assert!(wrong.is_empty(), "seed {seed}, {after:?}: {wrong:?}");
                let newest = listed(&files).last().expect("one is always there").number;
                let promised = 1 + done.iter().filter(|done| state.after >= **done).count() as u64;
                assert!(newest >= promised, "{after:?}: {newest} of {promised}");
                found[newest as usize - 1] += 1;
                if !state.after.is_multiple_of(11) {
                    return;
                }
                check_restored(&files, Which::Latest, &entries).await;
                // The next backup reuses the files, and leaves no superfluous ones.
                let replica = open(&host, 7).await.expect("a checkpoint");
                let applied = replica.log().applied();
                let rest = entries.iter().filter(|entry| Some(entry.index) > applied);
                replica.log().apply(&rest.cloned().collect::<Vec<_>>()).expect("applied");
                let offset = replica.applied().get();
                let next = replica.backup(Backups::new(DIR), offset).await.expect("a backup");
                assert_eq!(next.number, newest + 1);
                let reports = Backups::new(DIR).verify(&files).expect("backups");
                let superfluous = |it: &&FileReport| {
                    it.found.as_ref().map_or(true, |found| found.contains("superfluous"))
                };
                assert_eq!(reports.iter().find(superfluous), None, "{after:?}");
            });
        }
    }
    assert!(found.iter().all(|found| *found > 20), "{found:?}");
}

#[test]
fn interrupted_backup_is_resumed() {
    catga_virtual_host::run(1, async |_| {
        let fixture = Fixture::new(1).await;
        // Finds a state in which a power failure interrupted the backup near its end.
        let whole = Fixture::new(1).await.back_up().await;
        fixture.host.disk().record();
        fixture.back_up().await;
        let recording = fixture.host.disk().recording().expect("it records");
        let mut states = CrashStates::new(recording, 1).random(0);
        let is_cut = |disk: &SimDisk| {
            let paths = disk.paths().into_iter();
            let pieces = paths.filter(|path| path.starts_with("/backups/pieces"));
            let copied =
                pieces.filter(|path| path.extension().is_some_and(|extension| extension != "new"));
            copied.count() as u64 + 2 == whole.pieces
        };
        let cut = states.find(|state| is_cut(&state.disk)).expect("there is such a moment");
        let host = machine(cut.disk, 1);
        assert_eq!(listed(&host.files()), []);
        let error = Backups::new(DIR).whole(&host.files(), Which::Latest).expect_err("none");
        assert!(error.to_string().contains("there is none"), "{error}");
        let replica = open(&host, 7).await.expect("as it was");
        let backup = replica.backup(Backups::new(DIR), Offset::ZERO).await.expect("a backup");
        assert!(backup.new_pieces <= 2 && backup.pieces == whole.pieces, "{backup:?}");
        check_restored(&host.files(), Which::Latest, &fixture.entries).await;
    });
}

#[test]
fn backup_fails_on_a_full_disk_and_resumes_later() {
    catga_virtual_host::run(1, async |_| {
        let fixture = Fixture::new(1).await;
        fixture.replica.log().checkpoint().await.expect("a checkpoint");
        let disk = fixture.host.disk();
        let before = disk.used_bytes();
        disk.set_capacity(before + 24_000);
        let full = fixture.try_back_up(Backups::new(DIR)).await.expect_err("no room");
        assert!(matches!(&full, BackupError::File(error) if error.is_full()), "{full}");
        assert_eq!(listed(&fixture.files()), []);
        disk.set_capacity(1 << 30);
        let backup = fixture.back_up().await;
        assert!(backup.new_pieces < backup.pieces, "{backup:?}");
        check_restored(&fixture.files(), Which::Latest, &fixture.entries).await;
    });
}

/// A backup needs a checkpoint, which waits for space on the node's own disk.
#[test]
fn backup_fails_while_no_checkpoint_can_be_written() {
    catga_virtual_host::run(1, async |_| {
        let fixture = Fixture::new(1).await;
        let on_data = |path: &Path| path.starts_with("/data");
        fixture.host.disk().fail(Fault::of(Call::Write).every().on(on_data).os_error(28));
        // The first leaves a checkpoint behind that goes on waiting.
        for _ in 0..2 {
            let full = fixture.try_back_up(Backups::new(DIR)).await.expect_err("no space");
            let BackupError::Journal(fault) = full else { panic!("{full}") };
            assert_eq!(fault.code(), FaultCode::StorageFull);
        }
        let degraded = fixture.replica.degraded().expect("it says so");
        assert!(degraded.contains("no checkpoint"), "{degraded}");
        fixture.host.disk().heal();
        fixture.back_up().await;
        assert_eq!(fixture.replica.degraded(), None);
    });
}

/// After a failed sync, earlier writes may be lost, whatever is synced later.
#[test]
fn files_of_a_failed_sync_are_not_reused() {
    for call in [Call::Sync, Call::SyncDir] {
        for nth in 1..16 {
            catga_virtual_host::run(nth, async |_| {
                let fixture = Fixture::new(1).await;
                fixture.replica.log().checkpoint().await.expect("a checkpoint");
                let disk = fixture.host.disk();
                disk.fail(Fault::of(call).nth(nth).on(|path| path.starts_with(DIR)));
                let failed = fixture.try_back_up(Backups::new(DIR)).await;
                assert!(nth > 13 || matches!(failed, Err(BackupError::File(_))), "{failed:?}");
                disk.heal();
                let backup = fixture.back_up().await;
                assert!(nth < 4 || backup.new_pieces < backup.pieces, "{backup:?}");
                let disk = disk.clone();
                fixture.host.crash().await;
                disk.crash_losing(Lost::All);
                let files: Arc<dyn Files> = machine(disk, 3).files();
                let reports = Backups::new(DIR).verify(&files).expect("backups");
                let wrong: Vec<_> = reports.iter().filter(|it| it.found.is_err()).collect();
                assert!(wrong.is_empty(), "after {call:?} {nth}: {wrong:?}");
                assert_eq!(listed(&files).last(), Some(&backup));
            });
        }
    }
}

#[test]
fn failed_backups_do_not_pile_up() {
    catga_virtual_host::run(1, async |_| {
        let mut fixture = Fixture::new(1).await;
        let is_manifest = |path: &Path| {
            path.parent() == Some(Path::new(DIR)) && path.extension().is_some_and(|it| it == "new")
        };
        fixture.host.disk().fail(Fault::of(Call::Write).every().on(is_manifest));
        for _ in 0..10 {
            fixture.commit(5).await;
            fixture.try_back_up(Backups::new(DIR)).await.expect_err("no manifest");
        }
        let paths = fixture.host.disk().paths().into_iter();
        let left = paths.filter(|path| path.starts_with("/backups/pieces")).count() as u64;
        fixture.host.disk().heal();
        let backup = fixture.back_up().await;
        assert!(left < backup.pieces + 5, "{left} files for {backup:?}");
        check_restored(&fixture.files(), Which::Latest, &fixture.entries).await;
    });
}

#[test]
fn old_files_that_cannot_be_removed_degrade_the_replica() {
    for (extension, dir) in [("checkpoint", "/data"), ("backup", DIR)] {
        catga_virtual_host::run(1, async |_| {
            let mut fixture = Fixture::new(1).await;
            let is_stuck = move |path: &Path| path.extension().is_some_and(|it| it == extension);
            fixture.host.disk().fail(Fault::of(Call::Remove).every().on(is_stuck));
            for is_healed in [false, true] {
                for _ in 0..5 {
                    fixture.commit(5).await;
                    fixture.try_back_up(Backups::new(DIR).keep(1)).await.expect("a backup");
                }
                let why = fixture.replica.degraded().unwrap_or_default();
                assert_eq!(why.contains(&format!("old files in {dir}")), !is_healed, "{why}");
                fixture.host.disk().heal();
            }
        });
    }
}
