//! A directory with the backups of several journals.

use catga_vocabulary::Timestamp;

use super::bucket::Bucket;
use super::*;
use crate::tests::model::{self, Model};

impl Fixture {
    /// Starts the journal `incarnation` on the same machine, with the same clock.
    pub(super) async fn other_journal(&self, incarnation: u64) -> Arc<Replica<ScriptedLog>> {
        let disk = DiskOptions::new(self.files(), format!("/journal-{incarnation}").into());
        let options = options().with_incarnation(incarnation).with_disk(disk.with_cluster("shop"));
        let other = scripted_replica_on(Arc::clone(&self.host) as Arc<dyn Host>, options).await;
        let other = other.expect("a new directory");
        open_session(&*other, 1).await.expect("a session");
        other
    }

    /// The backup that a restore takes, or those that its refusal offers.
    fn selected(&self, backups: &Backups, which: Which) -> Result<u64, Vec<u64>> {
        match backups.whole(&self.files(), which) {
            Ok(whole) => Ok(whole.backup().number),
            Err(BackupError::Ambiguous { candidates, .. }) => {
                Err(candidates.iter().map(|backup| backup.number).collect())
            }
            Err(error) => panic!("{error}"),
        }
    }
}

#[test]
fn backup_with_held_jobs_is_not_taken_for_that_of_a_successor() {
    catga_virtual_host::run(1, async |_| {
        let production = Fixture::new(1).await;
        let (_, backups) = Bucket::with_backups();
        let copy = production.other_journal(9).await;
        production.replica.backup(backups.clone(), Offset::ZERO).await.expect("a backup");
        copy.backup(backups.clone().holding_jobs(), Offset::ZERO).await.expect("a backup");
        let refusal = backups.whole(&production.files(), Which::Latest).expect_err("a rehearsal");
        let lines: Vec<_> = refusal.to_string().lines().map(str::to_owned).collect();
        assert!(lines[1].contains("--which 1") && !lines[1].contains("held jobs"), "{refusal}");
        assert!(lines[2].contains("--which 2") && lines[2].contains("held jobs"), "{refusal}");

        copy.backup(backups.clone(), Offset::ZERO).await.expect("a backup");
        backups.whole(&production.files(), Which::Latest).expect("it has replaced production");
    });
}

#[test]
fn restore_chooses_among_successive_journals_but_not_among_overlapping_ones() {
    catga_virtual_host::run(1, async |_| {
        let mut production = Fixture::new(1).await;
        let backups = Backups::new(DIR);
        let copy = production.other_journal(9).await;
        production.back_up_after(1, &backups).await;
        production.host.step_wall(Duration::from_secs(1));
        let second = copy.backup(backups.clone(), Offset::ZERO).await.expect("a backup");
        assert_eq!(production.selected(&backups, Which::Latest), Ok(2));

        let third = production.back_up_after(1, &backups).await;
        assert_eq!(production.selected(&backups, Which::Latest), Err(vec![3, 2]));
        assert_eq!(production.selected(&backups, Which::Before(third.at)), Err(vec![1, 2]));
        assert_eq!(production.selected(&backups, Which::Before(second.at)), Ok(1));
        assert_eq!(production.selected(&backups, Which::Number(3)), Ok(3));
        let refusal = backups.whole(&production.files(), Which::Latest).expect_err("ambiguous");
        assert!(refusal.to_string().contains(&format!("--which 3: made at {}", third.at)));

        let successor = production.other_journal(10).await;
        successor.backup(backups.clone(), Offset::ZERO).await.expect("a backup");
        assert_eq!(production.selected(&backups, Which::Latest), Ok(4));
    });
}

#[test]
fn copy_that_outlives_production_never_looks_like_its_successor() {
    catga_virtual_host::run(1, async |_| {
        let mut production = Fixture::new(1).await;
        let (_, backups) = Bucket::with_backups();
        let backups = backups.keep(1);
        let copy = production.other_journal(9).await;
        for _ in 0..3 {
            production.back_up_after(0, &backups).await;
            copy.backup(backups.clone(), Offset::ZERO).await.expect("a backup");
        }
        // The sweeps of these days must leave the pieces of production.
        for _ in 0..4 {
            production.host.step_wall(Duration::from_hours(25));
            copy.backup(backups.clone(), Offset::ZERO).await.expect("a backup");
        }
        assert_eq!(production.selected(&backups, Which::Latest), Err(vec![5, 10]));
        let files = production.files();
        check_restored_from(&backups, &files, Which::Number(5), &production.entries).await;
    });
}

#[test]
fn overlap_is_found_without_reading_each_manifest() {
    catga_virtual_host::run(1, async |_| {
        let production = Fixture::new(1).await;
        production.host.set_wall(Timestamp::from_millis(30_000 * 86_400_000));
        let (bucket, backups) = Bucket::with_backups();
        let backups = backups.thinned();
        let copy = production.other_journal(9).await;
        for _ in 0..20 {
            production.try_back_up(backups.clone()).await.expect("a backup");
            copy.backup(backups.clone(), Offset::ZERO).await.expect("a backup");
        }
        bucket.state.lock().requests = 0;
        assert_eq!(production.selected(&backups, Which::Latest), Err(vec![39, 40]));
        let own = backups.newest_of(&production.files(), 7).expect("readable");
        assert_eq!(own.map(|backup| backup.number), Some(39));
        let requests = bucket.state.lock().requests;
        assert!(requests <= 12, "{requests}");
    });
}

#[test]
fn backups_of_another_journal_are_kept_and_reported() {
    catga_virtual_host::run(1, async |_| {
        let fixture = Fixture::new(1).await;
        fixture.back_up().await;
        fixture.back_up().await;
        // The same cluster, started on an empty data directory.
        let disk = DiskOptions::new(fixture.files(), "/other".into()).with_cluster("shop");
        let others = options().with_incarnation(9).with_disk(disk);
        let other = scripted_replica_on(Arc::clone(&fixture.host) as Arc<dyn Host>, others).await;
        let other = other.expect("a new directory");
        open_session(&*other, 1).await.expect("a session");
        for _ in 0..3 {
            other.backup(Backups::new(DIR).keep(2), Offset::ZERO).await.expect("a backup");
        }
        let numbers: Vec<_> = listed(&fixture.files()).iter().map(|backup| backup.number).collect();
        assert_eq!(numbers, [1, 2, 4, 5]);
        check_restored(&fixture.files(), Which::Number(1), &fixture.entries).await;
        for (which, expected) in [(Which::Latest, [1_u64, 2]), (Which::Number(2), [4, 5])] {
            let whole = Backups::new(DIR).whole(&fixture.files(), which).expect("it is whole");
            assert_eq!(whole.of_other_journals(), expected);
        }

        // An operator removes them as the manual says.
        for path in ["/backups/00000001.backup", "/backups/00000002.backup"] {
            fixture.files().remove(Path::new(path)).expect("removed");
        }
        let last = other.backup(Backups::new(DIR).keep(1), Offset::ZERO).await.expect("a backup");
        assert_eq!(fixture.pieces().len() as u64, last.pieces);
    });
}

#[test]
fn stamps_differ_between_effects_and_outlast_checkpoints_and_compactions() {
    catga_virtual_host::run(1, async |host| {
        let mut model = Model::new(model::open(&host, model::on_disk(&host)).await, 1).await;
        model.append(60).await;
        let journal = model.journal.clone();
        let last = model.journal.applied().get();
        let stamps = || -> Vec<_> {
            (1..=last.0).map(|it| journal.stamp(Offset(it)).expect("readable")).collect()
        };
        let before = stamps();
        assert_eq!(before.iter().flatten().collect::<BTreeSet<_>>().len(), before.len());
        model.forget_all().await;
        model.checkpoint().await;
        model.request_compactions().await;
        host.advance(Duration::from_secs(60)).await;
        assert!(journal.checkpoint().compacted > 0);
        assert_eq!(stamps(), before);
    });
}

#[test]
fn a_list_of_erased_people_without_a_stamp_keeps_its_offset() {
    catga_virtual_host::run(1, async |host| {
        let mut model = Model::new(model::open(&host, model::on_disk(&host)).await, 1).await;
        model.append(5).await;
        let incarnation = model.journal.incarnation();
        let last = model.journal.applied().get();
        let mut list = crate::ErasedPeople::default();
        list.extend(["ann".to_owned()], (incarnation, last));
        let list = list.checked(&*model.journal).await.expect("readable");
        assert_eq!(list.upto(incarnation), last);
    });
}

#[test]
fn backups_of_a_shard_in_a_folder_are_not_superfluous() {
    catga_virtual_host::run(1, async |_| {
        let fixture = Fixture::new(1).await;
        let shard = fixture.other_journal(9).await;
        fixture.back_up().await;
        shard.backup(Backups::new("/backups/shop-1"), Offset::ZERO).await.expect("a backup");
        let reports = fixture.verify();
        let report = reports.iter().find(|report| report.path.ends_with("shop-1"));
        let found = report.expect("it is named").found.as_ref().expect("it is no damage");
        assert!(found.starts_with("not verified"), "{found}");
    });
}

#[test]
fn the_first_backup_is_made_beside_the_folders_of_other_shards() {
    catga_virtual_host::run(1, async |_| {
        let fixture = Fixture::new(1).await;
        let files = fixture.files();
        let shard = fixture.other_journal(9).await;
        let of_shard = Backups::new("/backups/shop-1");
        shard.backup(of_shard.clone(), Offset::ZERO).await.expect("a backup");
        // This shard has started, and has made no backup yet.
        Backups::new("/backups/shop-2").prepare(&files).await.expect("prepared");

        // For any other journal, the folders show that the directory is the wrong one.
        let rejected = fixture.try_back_up(Backups::new("/backups")).await.expect_err("foreign");
        assert!(matches!(rejected, BackupError::NotBackups { .. }), "{rejected}");

        let of_first =
            Backups::new("/backups").beside_shards(vec!["shop-1".into(), "shop-2".into()]);
        fixture.try_back_up(of_first).await.expect("a backup");
        assert_eq!(listed(&files).len(), 1);
        assert_eq!(of_shard.list(&files).expect("its backups stay").len(), 1);
    });
}
