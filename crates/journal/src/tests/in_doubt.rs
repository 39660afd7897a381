use std::time::Duration;

use catga_engine::{Entry, Lookup, Verdict};
use catga_host::{TokioHost, timeout};
use catga_vocabulary::{FaultCode, MessageId, NodeName, Offset, Outcome, Timestamp};

use super::replica::options;
use super::scripted::{Step, scripted_replica};
use crate::conformance::effects::{append, counted, open_session};
use crate::{AppendRejection, Journal, Pending, Role};

async fn is_pending(pending: &mut Pending) -> bool {
    let host = TokioHost::current();
    timeout(&host, Duration::from_secs(60), pending).await.is_err()
}

#[tokio::test(start_paused = true)]
async fn local_apply_completes_a_commit_in_doubt() {
    let journal = scripted_replica(options()).await;
    let session = open_session(&*journal, 1).await.unwrap();
    journal.log().script([Step::DoubtAfter, Step::DoubtWithheld]);
    let first = journal.commit(append(session, 1, "a")).await.unwrap();
    assert_eq!(counted(&first), Ok(Offset(2)));
    let mut second = journal.commit(append(session, 2, "a"));
    assert!(is_pending(&mut second).await);
    let third = journal.commit(append(session, 3, "a")).await.unwrap();
    assert_eq!(counted(&third), Ok(Offset(3)), "an unknown outcome does not delay other commits");
    assert_eq!(journal.log().deliver_withheld(), 1);
    assert_eq!(counted(&second.await.unwrap()), Ok(Offset(4)));
}

#[tokio::test(start_paused = true)]
async fn shutdown_completes_commits_in_doubt() {
    let journal = scripted_replica(options()).await;
    let session = open_session(&*journal, 1).await.unwrap();
    journal.log().script([Step::DoubtWithheld]);
    let mut pending = journal.commit(append(session, 1, "a"));
    assert!(is_pending(&mut pending).await);
    journal.shutdown().await;
    let fault = pending.await.unwrap_err();
    assert_eq!(fault.code(), FaultCode::InDoubt);
    assert_eq!(fault.outcome(), Outcome::Unknown);
}

#[tokio::test(start_paused = true)]
async fn commits_in_doubt_are_bounded() {
    let mut options = options();
    options.doubtful_max = 2;
    let journal = scripted_replica(options).await;
    let session = open_session(&*journal, 1).await.unwrap();
    journal.log().script(vec![Step::DoubtWithheld; 5]);
    let mut all = Vec::new();
    for sequence in 1..=5 {
        let mut pending = journal.commit(append(session, sequence, "a"));
        if sequence == 4 {
            // The caller drops the commit, which then no longer counts towards the limit.
            assert!(is_pending(&mut pending).await);
            drop(pending);
            continue;
        }
        tokio::task::yield_now().await;
        all.push(pending);
    }
    let code = all.remove(0).await.unwrap_err().code();
    assert_eq!(code, FaultCode::InDoubt, "the oldest gives way");
    for pending in &mut all[1..] {
        assert!(is_pending(pending).await);
    }
}

#[tokio::test]
async fn rejected_entry_is_reported_as_not_executed() {
    let journal = scripted_replica(options()).await;
    let session = open_session(&*journal, 1).await.unwrap();
    let leader = Some(NodeName::new("n2"));
    for (rejection, code) in [
        (AppendRejection::NotLeader { term: 7, leader }, FaultCode::NotLeader),
        (AppendRejection::Full, FaultCode::StorageFull),
        (AppendRejection::PeersFull, FaultCode::StorageFull),
        (AppendRejection::Unavailable("no connection".into()), FaultCode::LogUnavailable),
        (AppendRejection::ServerFull("no memory".into()), FaultCode::StorageFull),
        (AppendRejection::TooLarge { limit: 5 }, FaultCode::CommandTooLarge),
        (AppendRejection::Stopped, FaultCode::ShuttingDown),
    ] {
        journal.log().script([Step::Reject(rejection)]);
        let fault = journal.commit(append(session, 1, "a")).await.unwrap_err();
        assert_eq!((fault.code(), fault.outcome()), (code, Outcome::NotExecuted));
    }
    let id = MessageId::new(session, 1);
    assert_eq!(journal.lookup(id, None, 1), Lookup::New);
    let again = journal.commit(append(session, 1, "a")).await.unwrap();
    assert_eq!(counted(&again), Ok(Offset(2)));
}

#[tokio::test(start_paused = true)]
async fn installed_snapshot_completes_a_commit_in_doubt() {
    let journal = scripted_replica(options()).await;
    let session = open_session(&*journal, 1).await.unwrap();
    journal.log().script([Step::DoubtWithheld, Step::DoubtWithheld]);
    let mut held = journal.commit(append(session, 1, "a"));
    assert!(is_pending(&mut held).await);
    let mut lost = journal.commit(append(session, 2, "a"));
    assert!(is_pending(&mut lost).await);

    let other = scripted_replica(options().with_incarnation(journal.incarnation())).await;
    other.log().apply(&journal.log().delivered()).unwrap();
    let withheld = journal.log().take_withheld();
    other.log().deliver(withheld[0].clone()).unwrap();
    journal.log().install(other.log().snapshot()).unwrap();

    let verdict = held.await.unwrap().verdict;
    assert_eq!(verdict, Verdict::Duplicate { of: Offset(2) });
    assert!(is_pending(&mut lost).await);
    journal.log().deliver(withheld[1].clone()).unwrap();
    assert_eq!(counted(&lost.await.unwrap()), Ok(Offset(3)));
}

#[tokio::test(start_paused = true)]
async fn the_clock_keeps_the_time_of_an_entry_that_follows_one_of_a_former_leader() {
    let journal = scripted_replica(options()).await;
    let session = open_session(&*journal, 1).await.unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;
    journal.log().script([Step::DoubtWithheld]);
    let own = journal.commit(append(session, 1, "a"));
    tokio::time::sleep(Duration::from_millis(1)).await;
    let engine = journal.engine().active;
    let wall = Timestamp::from_millis(0);
    let former = Entry { engine, elapsed_ms: 0, wall, effects: Vec::new() };
    journal.log().deliver(former.encode()).unwrap();
    assert_eq!(journal.log().deliver_withheld(), 1);
    own.await.unwrap();
    assert!(journal.time_ms() >= Some(5000), "{:?}", journal.time_ms());
}

#[tokio::test(start_paused = true)]
async fn an_entry_whose_caller_is_gone_does_not_set_the_clock_back() {
    let journal = scripted_replica(options()).await;
    let session = open_session(&*journal, 1).await.unwrap();
    journal.log().script(vec![Step::DoubtWithheld; 3]);
    for sequence in 1..=3 {
        assert!(is_pending(&mut journal.commit(append(session, sequence, "a"))).await);
    }
    let before = journal.time_ms();
    for entry in journal.log().take_withheld() {
        journal.log().deliver(entry).unwrap();
        assert_eq!(journal.time_ms(), before);
    }
}

#[tokio::test(start_paused = true)]
async fn an_elected_node_counts_no_time_that_an_entry_of_the_former_leader_counts() {
    let journal = scripted_replica(options()).await;
    let session = open_session(&*journal, 1).await.unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;
    journal.log().set_term(9);
    journal.log().set_role(Role::Candidate);
    journal.log().script([Step::DoubtWithheld]);
    let own = journal.commit(append(session, 1, "a"));
    tokio::time::sleep(Duration::from_millis(1)).await;
    let engine = journal.engine().active;
    let wall = Timestamp::from_millis(0);
    let former = Entry { engine, elapsed_ms: 4000, wall, effects: Vec::new() };
    journal.log().deliver(former.encode()).unwrap();
    journal.log().deliver_withheld();
    own.await.unwrap();
    assert!(journal.time_ms() <= Some(5001), "{:?}", journal.time_ms());
}
