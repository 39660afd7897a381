//! Backups that are kept by their age.

use bytes::Bytes;
use catga_vocabulary::Timestamp;

use super::bucket::Bucket;
use super::*;
use crate::Objects;

const DAY: Duration = Duration::from_hours(24);

/// A node at half past midnight, and a bucket that keeps its backups for three and a half days.
async fn start() -> (Fixture, Backups) {
    let fixture = Fixture::new(1).await;
    fixture.host.set_wall(Timestamp::from_millis(30_000 * 86_400_000 + 1_800_000));
    let (_, backups) = Bucket::with_backups();
    (fixture, backups.thinned().keep_for(DAY * 7 / 2).removing_former_journals())
}

impl Fixture {
    fn numbers(&self, backups: &Backups) -> Vec<u64> {
        backups.list(&self.files()).expect("backups").into_keys().collect()
    }

    /// Lets `journal` make a backup on each of the next days.
    async fn back_up_daily(&self, journal: &Replica<ScriptedLog>, into: &Backups, days: u32) {
        for _ in 0..days {
            self.host.step_wall(DAY + Duration::from_mins(1));
            journal.backup(into.clone(), Offset::ZERO).await.expect("a backup");
        }
    }
}

#[test]
fn old_backups_are_removed_and_younger_ones_are_thinned() {
    catga_virtual_host::run(1, async |_| {
        let (mut fixture, backups) = start().await;
        // Backup N is made 10 N hours later, so the days end with 2, 4, 7, 9 and 11.
        for _ in 0..13 {
            fixture.back_up_after(10, &backups).await;
        }
        assert_eq!(fixture.numbers(&backups), [7, 9, 11, 12, 13]);
        check_restored_from(&backups, &fixture.files(), Which::Number(7), &fixture.entries).await;
    });
}

#[test]
fn without_a_limit_backups_expire_only_a_month_after_an_erasure() {
    catga_virtual_host::run(1, async |_| {
        let (fixture, _) = start().await;
        let (_, backups) = Bucket::with_backups();
        fixture.back_up_daily(&fixture.replica, &backups, 35).await;
        let erasing = backups.clone().with_erased(erasures::list_of(&["ann"]));
        fixture.back_up_daily(&fixture.replica, &erasing, 30).await;
        assert_eq!(fixture.numbers(&backups), Vec::from_iter(1..=65));
        fixture.back_up_daily(&fixture.replica, &erasing, 2).await;
        assert_eq!(fixture.numbers(&backups), Vec::from_iter(38..=67));
    });
}

#[test]
fn clock_that_jumps_ahead_removes_no_backups() {
    catga_virtual_host::run(1, async |_| {
        let (fixture, backups) = start().await;
        fixture.back_up_daily(&fixture.replica, &backups, 2).await;
        fixture.host.step_wall(DAY * 365);
        fixture.back_up_daily(&fixture.replica, &backups, 2).await;
        assert_eq!(fixture.numbers(&backups), [1, 2, 3, 4]);

        // With the right time, the backups from before the jump age again.
        fixture.host.step_wall_back(DAY * 365);
        fixture.back_up_daily(&fixture.replica, &backups, 1).await;
        assert_eq!(fixture.numbers(&backups), [2, 3, 4, 5]);
    });
}

#[test]
fn backups_of_a_former_journal_expire_and_its_newest_one_last() {
    catga_virtual_host::run(1, async |_| {
        let (lost, backups) = start().await;
        lost.back_up_daily(&lost.replica, &backups, 4).await;
        let restored = lost.other_journal(9).await;
        for expected in
            [&[1, 2, 3, 4, 5][..], &[3, 4, 5, 6], &[4, 5, 6, 7], &[4, 5, 6, 7, 8], &[6, 7, 8, 9]]
        {
            lost.back_up_daily(&restored, &backups, 1).await;
            assert_eq!(lost.numbers(&backups), expected);
        }
    });
}

#[test]
fn staging_copy_removes_no_backups_of_production() {
    catga_virtual_host::run(1, async |_| {
        let (production, backups) = start().await;
        production.back_up_daily(&production.replica, &backups, 2).await;
        let copy = production.other_journal(9).await;
        let briefly = backups.clone().keep_for(DAY / 2);
        production.back_up_daily(&copy, &briefly, 1).await;
        production.back_up_daily(&production.replica, &backups, 1).await;
        // Production is lost, and the copy goes on.
        production.back_up_daily(&copy, &briefly, 6).await;
        assert_eq!(production.numbers(&backups), [1, 2, 3, 4, 9, 10]);
    });
}

#[test]
fn staging_copy_waits_a_day_for_the_nightly_backup_of_production() {
    catga_virtual_host::run(1, async |_| {
        let (production, backups) = start().await;
        production.back_up_daily(&production.replica, &backups, 2).await;
        let copy = production.other_journal(9).await;
        let briefly = backups.clone().keep_for(Duration::from_hours(2));
        for _ in 0..20 {
            production.host.step_wall(Duration::from_hours(1));
            copy.backup(briefly.clone(), Offset::ZERO).await.expect("a backup");
        }
        assert_eq!(production.numbers(&backups)[..2], [1, 2]);
    });
}

#[test]
fn corrupt_manifest_expires_with_the_backup_after_it() {
    catga_virtual_host::run(1, async |_| {
        let (fixture, _) = start().await;
        let (bucket, backups) = Bucket::with_backups();
        let backups = backups.keep_for(DAY * 7 / 2);
        fixture.back_up_daily(&fixture.replica, &backups, 2).await;
        let manifest = Backups::manifest_name(1);
        bucket.put(&manifest, Bytes::from("cut short")).await.expect("replaced");
        fixture.back_up_daily(&fixture.replica, &backups, 4).await;
        assert_eq!(fixture.numbers(&backups), [3, 4, 5, 6]);
    });
}

#[test]
fn backup_of_a_rehearsal_expires_and_ends_the_ambiguity() {
    catga_virtual_host::run(1, async |_| {
        let (production, backups) = start().await;
        production.back_up_daily(&production.replica, &backups, 1).await;
        let copy = production.other_journal(9).await;
        production.back_up_daily(&copy, &backups, 1).await;
        production.back_up_daily(&production.replica, &backups, 6).await;
        assert_eq!(production.numbers(&backups), [5, 6, 7, 8]);
        backups.whole(&production.files(), Which::Latest).expect("one journal");
    });
}
