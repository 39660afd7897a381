//! What an operator learns after the restore of one shard. Shard 2 is the one that is restored.

use std::sync::Arc;

use catga::applications::{Lost, LostBy};
use catga::host::Host;
use catga::tools::{Which, restore_on};
use catga_testkit::VirtualHost;
use catga_tests::TestCluster;

use super::bank::*;
use crate::fixture::DAY;

const RESTORED: usize = 2;

/// Four shards, each on the disk of its own machine.
struct DurableBank {
    host: Arc<VirtualHost>,
    calls: MemoryCalls,
    machines: TestCluster,
    dirs: [String; 4],
    nodes: Vec<Node>,
}

impl DurableBank {
    async fn start(host: &Arc<VirtualHost>) -> Self {
        let mut bank = Self {
            host: host.clone(),
            calls: MemoryCalls::new(),
            machines: TestCluster::on_raft(host, host.seed(), 4),
            dirs: std::array::from_fn(|_| "/data".to_owned()),
            nodes: Vec::new(),
        };
        for number in 0..4 {
            let node = bank.start_shard(number).await;
            bank.nodes.push(node);
        }
        host.sleep(MINUTE).await;
        bank
    }

    async fn start_shard(&self, number: usize) -> Node {
        let builder = self.machines.assign(number, shard(&self.calls, &hashed(4), number));
        Box::pin(builder.data_dir(&self.dirs[number]).start()).await.expect("it starts")
    }

    async fn restart(&mut self, number: usize) {
        self.machines.power_cut(number).await;
        self.nodes[number] = self.start_shard(number).await;
    }

    async fn back_up(&self) {
        self.nodes[RESTORED].backup("/backups").await.expect("a backup");
    }

    /// Restores the shard from its last backup, and resumes it.
    async fn restore(&mut self) {
        let name = self.nodes[RESTORED].name().to_string();
        self.machines.power_cut(RESTORED).await;
        self.machines.host(RESTORED).power_on();
        let host: Arc<dyn Host> = self.machines.host(RESTORED).clone();
        self.dirs[RESTORED].push_str("-restored");
        let restored = restore_on(&host, "/backups", Which::Latest, &self.dirs[RESTORED], name);
        restored.await.expect("restored");
        self.restart(RESTORED).await;
        self.nodes[RESTORED].resume_restored().await.expect("resumed");
        self.host.sleep(MINUTE).await;
    }

    async fn resume_imports(&self) {
        for number in [0, 1, 3] {
            self.nodes[number].import("accounts-2").resume().await.expect("resumed");
        }
        self.host.sleep(MINUTE).await;
    }

    /// Transfers between accounts of the two shards.
    async fn transfer(&self, key: &str, from: usize, to: usize) {
        let transfer = Transfer(account(from), account(to));
        self.nodes[0].send(transfer).key(key.to_owned()).await.expect("transferred");
    }

    /// Makes a transfer from each shard to each, with keys such as `ROUND 1>2`.
    async fn transfer_everywhere(&self, round: &str) {
        for from in 0..4 {
            for to in 0..4 {
                self.transfer(&format!("{round} {from}>{to}"), from, to).await;
            }
        }
    }

    /// Makes a transaction of the shard `from` send a booking to the shard `to`.
    async fn send(&self, from: usize, to: usize) {
        self.nodes[from].send(Act(account(from), account(to), How::Send)).await.expect("sent");
        self.host.sleep(SECOND).await;
    }

    async fn lost(&self, at: usize, import: &str) -> Lost {
        self.nodes[at].import(import).lost().await.expect("listed")
    }
}

/// An account of the shard `number`.
fn account(number: usize) -> u64 {
    number as u64
}

/// A sorted line for each job, such as `Callee accounts-1>accounts-2 KEY`.
fn lines(lost: &Lost) -> Vec<String> {
    assert_eq!(lost.gaps, [""; 0]);
    let mut lines = Vec::new();
    for job in &lost.jobs {
        let what = match &job.saga {
            Some(saga) => {
                assert_eq!((&*saga.command, job.step), ("account.transfer", Some(1)));
                &saga.key
            }
            None => {
                assert!(job.send.is_some());
                job.command.as_ref().expect("a send names its command")
            }
        };
        let caller = job.caller.as_deref().expect("a shard");
        lines.push(format!("{:?} {caller}>{} {what}", job.lost_by, job.callee));
    }
    lines.sort();
    lines
}

/// The [`lines`] of the transfers of these `rounds` that a restore breaks.
fn broken(rounds: &[&str]) -> Vec<String> {
    let mut lines = Vec::new();
    for round in rounds {
        for other in [0, 1, 3] {
            lines.push(format!("Callee accounts-{other}>accounts-2 {round} {other}>2"));
            lines.push(format!("Caller accounts-2>accounts-{other} {round} 2>{other}"));
        }
    }
    lines.sort();
    lines
}

#[test]
fn exactly_the_broken_transfers_of_both_directions_are_listed_also_after_restarts() {
    run(1, async |host| {
        let mut bank = DurableBank::start(&host).await;
        for round in ["early", "earlier"] {
            bank.transfer_everywhere(round).await;
        }
        bank.send(1, 2).await;
        bank.send(2, 1).await;
        assert_eq!(bank.lost(RESTORED, "accounts").await, Lost::default());
        bank.back_up().await;

        for round in ["a", "b", "c"] {
            bank.transfer_everywhere(round).await;
        }
        for (from, to) in [(0, 2), (2, 3), (0, 1)] {
            bank.send(from, to).await;
        }
        // Account 7 rejects its booking, so this transfer has left nothing that its shard could lose.
        assert_eq!(hashed(4).number_of(&7_u64), Some(RESTORED));
        bank.nodes[0].send(Transfer(account(1), 7)).await.expect_err("rejected");
        bank.restore().await;

        let mut expected = broken(&["a", "b", "c"]);
        expected.push("Callee accounts-0>accounts-2 account.book".to_owned());
        expected.push("Caller accounts-2>accounts-3 account.book".to_owned());
        expected.sort();
        let listed = bank.lost(RESTORED, "accounts").await;
        assert_eq!(lines(&listed), expected);
        // Each other shard has its own part, in both directions.
        let mut parts = Vec::new();
        for number in [0, 1, 3] {
            parts.extend(lines(&bank.lost(number, "accounts-2").await));
        }
        parts.sort();
        assert_eq!(parts, expected);

        bank.resume_imports().await;
        bank.transfer_everywhere("later").await;
        bank.send(2, 3).await;
        for number in 0..4 {
            bank.restart(number).await;
        }
        host.sleep(MINUTE).await;
        assert_eq!(bank.lost(RESTORED, "accounts").await.jobs, listed.jobs);
    });
}

#[test]
fn a_retry_of_the_client_makes_a_lost_saga_whole_again() {
    run(1, async |host| {
        let mut bank = DurableBank::start(&host).await;
        bank.back_up().await;
        bank.transfer("retried", 2, 1).await;
        bank.transfer("given up", 2, 1).await;
        bank.restore().await;
        bank.resume_imports().await;
        assert_eq!(bank.lost(RESTORED, "accounts").await.jobs.len(), 2);

        bank.transfer("retried", 2, 1).await;
        let lost = bank.lost(RESTORED, "accounts").await;
        assert_eq!(lines(&lost), ["Caller accounts-2>accounts-1 given up"]);
        assert_eq!(bookings(&bank.nodes[1]).await, [5, 5]);
    });
}

#[test]
fn the_jobs_of_the_backup_are_repeated_and_not_listed() {
    run(1, async |host| {
        let mut bank = DurableBank::start(&host).await;
        // The backup has a saga and a send that wait for shard 1.
        bank.machines.power_cut(1).await;
        let transfer = bank.nodes[RESTORED].send(Transfer(2, 1)).deadline(SECOND);
        assert_eq!(fault(transfer.await).code(), FaultCode::SagaRunning);
        bank.send(2, 1).await;
        bank.back_up().await;
        bank.restart(1).await;
        host.sleep(5 * MINUTE).await;
        assert_eq!(bookings(&bank.nodes[1]).await.len(), 2);

        bank.restore().await;
        assert_eq!(bank.lost(RESTORED, "accounts").await, Lost::default());
        assert_eq!(bookings(&bank.nodes[1]).await.len(), 2);
    });
}

#[test]
fn the_list_keeps_two_restores_apart_and_outlasts_the_steps_of_its_sagas() {
    run(1, async |host| {
        let mut bank = DurableBank::start(&host).await;
        for round in ["first", "second"] {
            bank.transfer_everywhere(&format!("before the {round}")).await;
            bank.back_up().await;
            bank.transfer_everywhere(round).await;
            bank.restore().await;
            bank.resume_imports().await;
        }
        for number in 0..4 {
            bank.machines.power_cut(number).await;
        }
        host.sleep(40 * DAY).await;
        for number in 0..4 {
            bank.restart(number).await;
        }
        host.sleep(30 * MINUTE).await;

        let lost = bank.lost(RESTORED, "accounts").await;
        assert_eq!(lines(&lost), broken(&["first", "second"]));
        let is_of_first = |job: &&catga::applications::LostJob| {
            job.saga.as_ref().is_some_and(|saga| saga.key.starts_with("first"))
        };
        let first = lost.jobs.iter().find(is_of_first).expect("it is listed").lost_after;
        assert!(lost.jobs.iter().all(|job| (job.lost_after == first) == is_of_first(&job)));
    });
}

#[test]
fn a_long_list_is_read_in_pages_and_a_shard_that_is_down_is_a_gap() {
    run(1, async |host| {
        let mut bank = DurableBank::start(&host).await;
        bank.back_up().await;
        for number in 0..520 {
            bank.transfer(&format!("in {number}"), 1, 2).await;
            bank.transfer(&format!("out {number}"), 2, 1).await;
        }
        bank.restore().await;
        bank.resume_imports().await;
        bank.machines.power_cut(3).await;

        let lost = bank.lost(RESTORED, "accounts").await;
        let count = |side| lost.jobs.iter().filter(|job| job.lost_by == side).count();
        assert_eq!([count(LostBy::Callee), count(LostBy::Caller)], [520, 520]);
        assert!(matches!(&lost.gaps[..], [gap] if gap.contains("`accounts-3`")), "{:?}", lost.gaps);
    });
}
