//! A named send keeps its status, so that a program can show what has become of it.

use catga::{Context, FaultCode, SendState};
use catga_host::Host;
use catga_journal::{Journal, Replica, ReplicaOptions};
use catga_testkit::run;
use catga_tests::TestCluster;
use catga_tests::invoices::*;
use catga_tests::office::{HOUR, MINUTE, Refused, SECOND};
use catga_vocabulary::CurrentCall;

fn done(invoice: u64) -> Option<SendState<String, Refused>> {
    Some(SendState::Done(format!("receipt {invoice}")))
}

#[test]
fn each_end_is_kept_for_the_stated_time_and_then_leaves_no_record() {
    run(1, async |host| {
        let server = MailServer::down(&host);
        let cluster = TestCluster::in_memory(&host);
        let backend = cluster.backend(0).without_peers();
        let node = server.builder().backend(backend).start().await.expect("it starts");
        server.send(&node, 1, |send| send.retry(THREE_TIMES).keep_status(HOUR)).await;
        server.send(&node, 2, |send| send.after(MINUTE).keep_status(HOUR)).await;
        server.send(&node, 3, |send| send.after(100 * HOUR).keep_status(HOUR)).await;
        server.send(&node, 4, |send| send.after(MINUTE)).await;
        server.send(&node, REJECTED, |send| send.keep_status(HOUR)).await;
        host.sleep(30 * SECOND).await;
        assert_eq!(state(&node, 1).await, Some(SendState::Dead));
        assert_eq!(state(&node, 2).await, Some(SendState::Pending { attempts: 0 }));

        server.repair();
        node.letters().discard("send:mail/1").await.expect("discarded");
        server.transact(&node, |tx| tx.unsend(&("mail", 3))).await.expect("removed");
        assert_eq!(state(&node, 3).await, Some(SendState::Cancelled));
        host.sleep(59 * MINUTE).await;
        assert_eq!(state(&node, 1).await, Some(SendState::Dead));
        assert_eq!(state(&node, 2).await, done(2));
        assert_eq!(state(&node, 3).await, Some(SendState::Cancelled));
        assert_eq!(state(&node, 4).await, None, "it has not asked for a status");
        assert_eq!(state(&node, REJECTED).await, Some(SendState::Rejected(Refused::Always)));
        let got = node.sends().get("mail/2").await;
        assert_eq!(got.map_err(|fault| fault.code()), Err(FaultCode::NotFound));

        let prefix = "catga.agenda/send-";
        let options =
            ReplicaOptions::new(catga::status::NodeName::new("reader")).with_incarnation(7);
        let open = async |applier| Ok(cluster.log().open(1, applier));
        let journal = Replica::open(host.clone(), options, open).await.expect("opened");
        journal.applied().reach(node.position().offset).await;
        let records = async || journal.records(prefix, prefix, 100).await.expect("read");
        assert_eq!(records().await.records.len(), 8);
        host.sleep(2 * MINUTE).await;
        for invoice in [1, 2, 3, REJECTED] {
            assert_eq!(state(&node, invoice).await, None);
        }
        assert_eq!(records().await.records.len(), 0);
    });
}

#[test]
fn a_later_send_of_the_name_has_the_status_and_its_own_time() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let node = server.builder().start().await.expect("it starts");
        server.send(&node, 1, |send| send.keep_status(MINUTE)).await;
        host.sleep(SECOND).await;
        server.send(&node, 1, |send| send.after(5 * SECOND).keep_status(HOUR)).await;
        assert_eq!(state(&node, 1).await, Some(SendState::Pending { attempts: 0 }));
        host.sleep(10 * MINUTE).await;
        assert_eq!(state(&node, 1).await, done(1));
    });
}

#[test]
fn another_tenant_and_another_command_find_nothing() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let node = server.builder().separate_tenants().start().await.expect("it starts");
        let state_for = async |tenant: &str| {
            let mut context = Context::default();
            context.tenant = Some(tenant.into());
            let read = node.sends().state::<Mail>(&("mail", 1));
            CurrentCall::of(&context).scope(read).await.expect("read")
        };
        server.send(&node, 1, |send| send.after(SECOND).keep_status(HOUR)).await;
        for _waiting_and_ended in 0..2 {
            assert!(state_for("acme").await.is_some());
            assert_eq!(state_for("other").await, None);
            assert_eq!(node.sends().state::<Mail>(&("mail", 1)).await, Ok(None));
            assert_eq!(state_of::<Book>(&node, ("mail", 1)).await, None);
            host.sleep(MINUTE).await;
        }
    });
}

#[test]
fn a_follower_reads_the_status_and_a_new_leader_still_has_it() {
    run(1, async |host| {
        let server = MailServer::up(&host);
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(|_| server.builder()).await;
        let leader = catga_tests::leader(&nodes);
        let follower = &nodes[(leader + 1) % 3];
        server.send(follower, 1, |send| send.keep_status(HOUR)).await;
        while state(follower, 1).await != done(1) {
            assert!(matches!(
                state(follower, 1).await,
                Some(SendState::Pending { .. } | SendState::Done(_))
            ));
        }
        cluster.kill(leader).await;
        host.sleep(10 * SECOND).await;
        assert_eq!(state(follower, 1).await, done(1));
    });
}
