//! The checkpoints that a replica makes by itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;
use catga_virtual_host::VirtualHost;
use catga_vocabulary::{FaultCode, Offset, SessionId};

use super::model::{Model, on_disk, open};
use super::replica::options;
use super::scripted::scripted_replica_on;
use crate::conformance::effects::{append, open_session};
use crate::storage::checkpoint::CheckpointStore;
use crate::storage::record::Record;
use crate::{CheckpointPace, DiskOptions, Journal, Log, verify_history};

/// The log may not know yet what was applied, and then makes no checkpoint. Without a pause, the
/// retries would keep the only thread busy for ever.
#[test]
fn checkpointer_pauses_when_the_log_makes_no_checkpoint() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let pace =
            CheckpointPace { bytes: 1, interval: Duration::ZERO, ..CheckpointPace::default() };
        let disk = DiskOptions::new(host.files(), "/data".into()).with_pace(pace);
        let options = options().with_incarnation(7).with_disk(disk);
        let replica =
            scripted_replica_on(host.clone() as Arc<dyn Host>, options).await.expect("a new disk");
        open_session(&*replica, 1).await.expect("a session");
        // The checkpoint stays due, but time advances.
        host.advance(Duration::from_secs(1)).await;
    });
}

/// Compactions and backups make checkpoints too. If they are frequent, none of the checkpointer's own is ever due.
#[test]
fn log_is_trimmed_after_checkpoints_that_others_have_started() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let pace = CheckpointPace { log_kept_bytes: 1, ..CheckpointPace::default() };
        let disk = DiskOptions::new(host.files(), "/data".into()).with_pace(pace);
        let options = options().with_incarnation(7).with_disk(disk);
        let replica =
            scripted_replica_on(host.clone() as Arc<dyn Host>, options).await.expect("a new disk");
        let mut previous = None;
        for nonce in 1..=3 {
            open_session(&*replica, nonce).await.expect("a session");
            let covered = replica.log().read_index().await.expect("an index");
            replica.log().checkpoint().await.expect("a checkpoint");
            host.advance(Duration::from_secs(1)).await;
            // The entries after the older checkpoint stay, in case the newer one is damaged.
            assert_eq!(*replica.log().trimmed.lock().unwrap(), previous);
            previous = Some(covered);
        }
    });
}

/// The links are part of the records, whose hashes the nodes compare.
#[test]
fn each_record_links_to_the_previous_event_wherever_that_was_at_the_time() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let mut model = Model::new(open(&host, on_disk(&host)).await, 1).await;
        for _ in 0..30 {
            let count = 1 + model.random.below(6);
            model.append(count).await;
            model.journal.log().checkpoint().await.expect("a checkpoint");
        }
        let store = CheckpointStore::new(host.files(), "/data".into()).with_segment_bytes(6000);
        let (_, durable) = store.open().await.expect("it opens").expect("a checkpoint");
        let mut last = BTreeMap::new();
        let mut links = 0;
        for next in durable.archive.records_after(Offset::ZERO) {
            let (offset, bytes) = next.expect("it is read");
            let record = Record::decode(bytes).expect("a record");
            for (event, link) in record.effect.events.iter().zip(&record.links) {
                let previous = last.insert(event.stream.clone(), offset);
                assert_eq!(link.previous, previous.unwrap_or_default(), "at {offset}");
                links += 1;
            }
        }
        assert_eq!(links, model.events.len());
    });
}

#[test]
fn missing_history_is_reported_unless_peers_can_repair_it() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let open = async |is_repaired: bool| {
            let disk = DiskOptions::new(host.files(), "/data".into());
            let disk = if is_repaired { disk.with_repair() } else { disk };
            let options = options().with_incarnation(7).with_disk(disk);
            scripted_replica_on(host.clone() as Arc<dyn Host>, options).await
        };
        let replica = open(false).await.expect("a new disk");
        open_session(&*replica, 1).await.expect("a session");
        replica.log().checkpoint().await.expect("a checkpoint");
        drop(replica);
        let file = "/data/history/0000000000000001.history";
        host.files().remove(file.as_ref()).expect("it is there");
        let fault = open(false).await.expect_err("it is lost");
        let told = fault.message();
        assert_eq!(fault.code(), FaultCode::Unreadable, "{fault}");
        assert!(told.contains(file) && told.ends_with("restore this node from a backup"), "{told}");
        // A replica with peers requests the segment from them.
        open(true).await.expect("they have it");
    });
}

#[test]
fn verification_report_is_readable() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let disk = DiskOptions::new(host.files(), "/data".into());
        let options = options().with_incarnation(7).with_disk(disk);
        let replica =
            scripted_replica_on(host.clone() as Arc<dyn Host>, options).await.expect("a new disk");
        open_session(&*replica, 1).await.expect("a session");
        replica.commit(append(SessionId(1), 1, "a")).await.expect("it counts");
        replica.log().checkpoint().await.expect("a checkpoint");
        let said = || {
            let reports = verify_history(&host.files(), "/data".as_ref());
            reports.into_iter().map(|report| report.found).collect::<Vec<_>>()
        };
        let reports = said();
        assert!(reports.iter().all(Result::is_ok), "{reports:?}");
        let ends =
            |what: &str| reports.iter().flatten().filter(|found| found.ends_with(what)).count();
        assert_eq!((ends(", 1 table"), ends(", 1 block")), (1, 1), "{reports:?}");
        assert_eq!(ends("2 records, offsets 1 to 2"), 1, "{reports:?}");
        host.disk().flip_bit("/data/history/0000000000000001.history", 99).expect("there");
        let corrupt: Vec<_> = said().into_iter().filter_map(Result::err).collect();
        assert_eq!(corrupt.len(), 1, "{corrupt:?}");
        assert!(corrupt[0].starts_with("is corrupt at byte "), "{corrupt:?}");
    });
}
