//! No read returns a forgotten event, wherever the event and its mark are stored.

use std::sync::Arc;

use catga_fuzz::by_tier;
use catga_host::Host;
use catga_virtual_host::VirtualHost;

use super::model::{Model, machine, on_disk, open, remove_all};
use super::replica::options;
use crate::{Backups, Journal, Which, dump_history};

#[test]
fn reads_agree_with_the_model_over_checkpoints_compactions_and_restarts() {
    catga_virtual_host::run(1, async |clock: Arc<VirtualHost>| {
        let mut compactions = 0;
        for seed in 0..by_tier(3, 12) {
            let host = machine(seed);
            let mut model = Model::new(open(&host, on_disk(&host)).await, seed).await;
            for _ in 0..25 {
                match model.random.below(8) {
                    0..=2 => model.append(25).await,
                    3 | 4 => model.forget_some().await,
                    5 => model.checkpoint().await,
                    6 => {
                        compactions += model.request_compactions().await;
                        clock.advance(std::time::Duration::from_secs(30)).await;
                    }
                    _ => {
                        model.checkpoint().await;
                        model.journal.shutdown().await;
                        if model.random.below(2) == 0 {
                            remove_all(&host, "/data/index");
                        }
                        model.journal = open(&host, on_disk(&host)).await;
                    }
                }
                model.check(&*model.journal).await;
            }
        }
        assert!(compactions > 10, "{compactions}");
    });
}

#[test]
fn a_snapshot_of_a_replica_in_memory_has_its_marks() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let in_memory = async || open(&host, options().with_incarnation(7)).await;
        let mut model = Model::new(in_memory().await, 1).await;
        model.append(60).await;
        model.forget_some().await;
        model.forget_some().await;
        model.check(&*model.journal).await;
        let other = in_memory().await;
        other.log().install(model.journal.log().snapshot()).expect("installed");
        model.check(&*other).await;
    });
}

#[test]
fn tools_leave_forgotten_events_out_before_any_compaction() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = Model::new(open(&host, on_disk(&host)).await, 1).await;
        model.append(60).await;
        model.checkpoint().await;
        model.forget_all().await;
        // The marks are in the log alone.
        let mut events = Vec::new();
        let log = model.journal.log().delivered().into_iter().map(Ok);
        let dumped = dump_history(&host.files(), "/data".as_ref(), 7, log, |effect| {
            events.extend(effect.events);
            true
        });
        assert_eq!((dumped, &events), (Ok(()), &model.events));
        let backups = Backups::new("/backups");
        let applied = model.journal.applied().get();
        model.journal.backup(backups.clone(), applied).await.expect("a backup");
        events.clear();
        let read = backups.effects(&host.files(), Which::default(), |effect| {
            events.extend(effect.events);
            true
        });
        read.expect("the backup is read");
        assert_eq!(events, model.events);
    });
}
