//! A directory with the backups of several journals.

use super::*;
use crate::tests::model::{self, Model};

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
        let (journal, last) = (model.journal.clone(), model.journal.applied().get());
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
        let (incarnation, last) = (model.journal.incarnation(), model.journal.applied().get());
        let mut list = crate::ErasedPeople::default();
        list.extend(["ann".to_owned()], (incarnation, last));
        let list = list.checked(&*model.journal).await.expect("readable");
        assert_eq!(list.upto(incarnation), last);
    });
}
