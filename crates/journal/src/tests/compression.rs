//! The compression of segments that were written before engine version 6.

use std::sync::Arc;
use std::time::Duration;

use catga_host::Host;
use catga_virtual_host::VirtualHost;
use catga_virtual_host::disk::{Call, CrashStates, Fault};
use futures_util::future::join;

use super::compaction::{MINUTE, assert_verifies, catch_up, history, transfer};
use super::model::{Model, machine, on_disk, open};
use crate::conformance::read_all;
use crate::storage::archive::WRITES_PLAIN;
use crate::storage::segment::decompressed;
use crate::{
    Backups, DiskOptions, Journal, LogSnapshot, Outgoing, PieceOffset, ReplicaOptions, Which,
};

const FIRST: &str = "/data/history/0000000000000001.history";

fn with_peers(host: &Arc<VirtualHost>) -> ReplicaOptions {
    let options = on_disk(host);
    ReplicaOptions { disk: options.disk.map(DiskOptions::with_repair), ..options }
}

/// An open transfer, which keeps the compressor from replacing files.
type Transfer = Box<dyn Outgoing>;

/// A journal without blocks, a transfer that keeps it so, and its older checkpoint, which ends within the first segment.
async fn former(host: &Arc<VirtualHost>) -> (Model, Transfer, LogSnapshot) {
    WRITES_PLAIN.set(true);
    let mut model = Model::new(open(host, with_peers(host)).await, 1).await;
    model.append(7).await;
    let older = model.journal.log().checkpoint().await.expect("a checkpoint");
    let open_transfer = model.journal.log().pieces().open(&older).expect("its pieces");
    model.append(50).await;
    model.checkpoint().await;
    WRITES_PLAIN.set(false);
    (model, open_transfer, older)
}

async fn let_compress(host: &VirtualHost, open_transfer: Transfer) {
    drop(open_transfer);
    host.advance(MINUTE).await;
}

/// For each sealed segment, whether it has a block.
fn compressed(host: &VirtualHost) -> Vec<bool> {
    let mut names = history(host);
    names.pop();
    assert!(names.len() >= 2 && names.iter().all(|it| it.ends_with(".history")), "{names:?}");
    let contents = |name| host.disk().contents(format!("/data/history/{name}")).expect("a file");
    names.into_iter().map(contents).map(|bytes| decompressed(&bytes) != bytes).collect()
}

fn corrupt_newest_checkpoint(host: &VirtualHost) {
    let names = host.files().list("/data".as_ref()).expect("the directory");
    let newest = names.iter().rfind(|name| name.ends_with(".checkpoint")).expect("a checkpoint");
    host.disk().flip_bit(format!("/data/{newest}"), 100).expect("there");
}

#[test]
fn an_idle_node_compresses_once_no_transfer_is_open() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let (model, open_transfer, _) = former(&host).await;
        host.advance(MINUTE).await;
        assert!(!compressed(&host).contains(&true));
        let_compress(&host, open_transfer).await;
        assert!(!compressed(&host).contains(&false));
        model.check(&*model.journal).await;
        assert_verifies(&host);

        // The checkpoint of this backup is from before the compression.
        let backups = Backups::new("/backups");
        let other = machine(2);
        let from = model.journal.checkpoint().checkpoint;
        model.journal.backup(backups.clone(), from).await.expect("a backup");
        let whole = backups.whole(&host.files(), Which::default()).expect("it is whole");
        whole.restore(&other.files(), "/data".as_ref(), 7).await.expect("restored");
        model.check(&*open(&other, on_disk(&other)).await).await;
    });
}

#[test]
fn a_full_disk_delays_the_compression_and_a_corrupt_segment_only_its_own() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let (model, open_transfer, _) = former(&host).await;
        host.disk().fail(Fault::of(Call::Write).every().error(std::io::ErrorKind::StorageFull));
        let_compress(&host, open_transfer).await;
        assert!(!compressed(&host).contains(&true));
        model.check(&*model.journal).await;
        host.disk().heal();
        host.disk().flip_bit(FIRST, 100).expect("there");
        host.advance(10 * MINUTE).await;
        assert_eq!(compressed(&host)[..2], [false, true]);
    });
}

#[test]
fn a_lasting_failure_degrades_the_replica_until_the_compression_succeeds() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let (model, open_transfer, _) = former(&host).await;
        let writes = Fault::of(Call::Write).every().os_error(13);
        host.disk().fail(writes.on(|path| path.starts_with("/data/history")));
        let_compress(&host, open_transfer).await;
        host.advance(10 * MINUTE).await;
        let why = model.journal.degraded().unwrap_or_default();
        assert!(why.contains("cannot compress the history") && why.contains("error 13"), "{why}");
        host.disk().heal();
        host.advance(11 * MINUTE).await;
        assert!(!compressed(&host).contains(&false));
        assert_eq!(model.journal.degraded(), None);
    });
}

#[test]
fn snapshots_pass_between_nodes_with_different_forms() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let (mut model, open_transfer, older) = former(&host).await;
        let hosts = [machine(2), machine(3)];
        let with_plain = open(&hosts[0], on_disk(&hosts[0])).await;
        catch_up(&model.journal, &with_plain);
        WRITES_PLAIN.set(true);
        with_plain.log().checkpoint().await.expect("a checkpoint");
        WRITES_PLAIN.set(false);
        let_compress(&host, open_transfer).await;

        // The tail of the older checkpoint is a part of a block by now.
        let new = open(&hosts[1], on_disk(&hosts[1])).await;
        let mut outgoing = model.journal.log().pieces().open(&older).expect("its pieces");
        let older = outgoing.snapshot().clone();
        let mut incoming = new.log().pieces().receive(older.clone(), 1).await.expect("accepted");
        while let Some(at) = incoming.wanted() {
            incoming.take(at, &outgoing.read(at, 100).expect("a part")).await.expect("taken");
        }
        new.log().install_snapshot(older).await.expect("installed");
        drop(outgoing);

        model.append(50).await;
        model.checkpoint().await;
        host.advance(MINUTE).await;
        for (follower, other) in [with_plain, new].iter().zip(&hosts) {
            let snapshot = transfer(&model.journal, follower).await;
            follower.log().install_snapshot(snapshot).await.expect("installed");
            host.advance(MINUTE).await;
            model.check(&**follower).await;
            assert!(!compressed(other).contains(&false));
            assert_verifies(other);
        }
    });
}

#[test]
fn a_peer_repairs_a_tail_or_a_segment_that_it_has_compressed() {
    for entries in [8, 40] {
        catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
            let (model, open_transfer, _) = former(&host).await;
            let other = machine(2);
            let_compress(&host, open_transfer).await;
            let follower = open(&other, with_peers(&other)).await;
            follower.log().apply(&model.journal.log().delivered()[..entries]).expect("applied");
            follower.log().checkpoint().await.expect("a checkpoint");
            other.disk().flip_bit(FIRST, 100).expect("there");
            let own = follower.log().repairable();
            let peer = model.journal.log().repairable();
            own.scrub(0);
            let segment = own.damaged()[0];
            let part = peer.part(&segment, 0, 1 << 20).expect("an answer").expect("a copy");
            let mut incoming = own.repair(&segment, part.length).expect("accepted");
            incoming.take(PieceOffset::default(), &part.bytes).await.expect("taken");
            assert_eq!(own.damaged(), []);

            let backups = Backups::new("/backups");
            let from = follower.applied().get();
            follower.backup(backups, from).await.expect("a backup");
            let file = other.disk().contents(FIRST).expect("a file");
            assert_eq!(part.bytes == file, segment.is_sealed, "a backup has no later records");
            catch_up(&model.journal, &follower);
            follower.log().checkpoint().await.expect("a checkpoint");
            model.check(&*follower).await;
            assert_verifies(&other);
        });
    }
}

/// A tail that ends within a block is the only one that a checkpoint reads.
#[test]
fn a_checkpoint_that_reads_a_corrupt_tail_waits_for_the_copy_of_a_peer() {
    catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
        let (model, open_transfer, _) = former(&host).await;
        let_compress(&host, open_transfer).await;
        let other = machine(2);
        let follower = open(&other, with_peers(&other)).await;
        follower.log().apply(&model.journal.log().delivered()[..8]).expect("applied");
        follower.log().checkpoint().await.expect("a checkpoint");
        let own = follower.log().repairable();
        let peer = model.journal.log().repairable();
        let repair = async || {
            own.noticed().await;
            let segment = own.damaged()[0];
            let part = peer.part(&segment, 0, 1 << 20).expect("an answer").expect("a copy");
            let mut incoming = own.repair(&segment, part.length).expect("accepted");
            incoming.take(PieceOffset::default(), &part.bytes).await.expect("taken");
        };
        // The peer's copy is compressed, so the tail ends within a block after this first repair.
        other.disk().flip_bit(FIRST, 100).expect("there");
        own.scrub(0);
        repair().await;

        other.disk().flip_bit(FIRST, 200).expect("there");
        catch_up(&model.journal, &follower);
        let (checkpoint, ()) = join(follower.log().checkpoint(), repair()).await;
        checkpoint.expect("a checkpoint");
        model.check(&*follower).await;
        assert_verifies(&other);
    });
}

#[test]
fn a_transfer_that_misses_a_segment_starts_its_repair() {
    for is_sealed in [false, true] {
        catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
            let (model, _open_transfer, _) = former(&host).await;
            let log = model.journal.log();
            let snapshot = log.checkpoint().await.expect("a checkpoint");
            let tail = format!("/data/history/{}", history(&host).pop().expect("a tail"));
            let lost = if is_sealed { FIRST } else { &tail };
            host.files().remove(lost.as_ref()).expect("there");
            let first_segment = PieceOffset::default();
            let opened = log.pieces().open(&snapshot);
            assert!(opened.and_then(|mut outgoing| outgoing.read(first_segment, 100)).is_err());
            assert_eq!(log.repairable().damaged().len(), 1, "{lost}");
        });
    }
}

#[test]
fn a_power_failure_loses_nothing_in_a_compression_or_after_a_fallback_into_a_block() {
    for falls_back in [false, true] {
        let (recording, entries, events) =
            catga_virtual_host::run(1, async |host: Arc<VirtualHost>| {
                let (model, open_transfer, _) = former(&host).await;
                host.disk().record();
                let_compress(&host, open_transfer).await;
                if falls_back {
                    host.crash().await;
                    corrupt_newest_checkpoint(&host);
                    host.disk().record();
                    let journal = open(&host, on_disk(&host)).await;
                    assert_eq!(journal.checkpoint().started_at.0, 9);
                    catch_up(&model.journal, &journal);
                    journal.log().checkpoint().await.expect("a checkpoint");
                }
                let recording = host.disk().recording().expect("it records");
                (recording, model.journal.log().delivered(), model.events)
            });
        for state in CrashStates::new(recording, 1).random(1) {
            catga_virtual_host::run(1, async |clock: Arc<VirtualHost>| {
                let host = VirtualHost::with_disk(1, state.disk);
                let after = (state.after, state.lost);
                host.disk().set_sync_time(Duration::ZERO..=Duration::ZERO);
                let journal = open(&host, on_disk(&host)).await;
                let applied =
                    entries.partition_point(|it| Some(it.index) <= journal.log().applied());
                journal.log().apply(&entries[applied..]).expect("applied");
                journal.log().checkpoint().await.expect("a checkpoint");
                clock.advance(Duration::from_secs(1)).await;
                assert_eq!(read_all(&*journal, 100).await.as_ref(), Ok(&events), "{after:?}");
                assert!(!compressed(&host).contains(&false), "{after:?}");
                assert_verifies(&host);
                host.crash().await;
            });
        }
    }
}
