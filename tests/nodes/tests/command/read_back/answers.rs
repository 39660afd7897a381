//! Recorded answers are returned to retries.

use std::net::IpAddr;

use catga::FaultCode;
use catga::errors::Outcome;
use catga::prelude::*;
use catga_tests::shop::StockAdded;

use crate::command::read_back::unreadable;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct From {
    ip: IpAddr,
    at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Receipt {
    id: u32,
    #[serde(flatten)]
    from: From,
}

#[derive(DomainError, Clone, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
enum Refused {
    #[error("blocked since {from:?}")]
    Blocked {
        #[serde(flatten)]
        from: From,
    },
    #[error("unknown: {note:?}")]
    Unknown { note: Option<Option<u32>> },
}

#[derive(Command, Clone, Debug, Serialize, Deserialize)]
#[command(name = "payment.take", reply = Receipt, error = Refused)]
struct Take {
    id: u32,
}

/// The same command in another release, with another answer type.
#[derive(Command, Clone, Debug, Serialize, Deserialize)]
#[command(name = "payment.take", reply = (u32, u32), error = OtherRefused)]
struct OtherTake {
    id: u32,
}

#[derive(DomainError, Clone, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
enum OtherRefused {
    #[error("refused")]
    Refused,
}

fn from(tx: &Tx) -> From {
    From { ip: "10.0.0.1".parse().expect("an address"), at: tx.now() }
}

struct Till;

#[service]
impl Till {
    async fn take(&self, cmd: Take, tx: &mut Tx) -> Answer<Receipt, Refused> {
        let from = from(tx);
        match cmd.id {
            1 => return Err(Refused::Blocked { from }.into()),
            2 => return Err(Refused::Unknown { note: Some(None) }.into()),
            _ => tx.append(StockAdded { shelf: cmd.id.to_string(), amount: 1 }),
        }
        Ok(Receipt { id: cmd.id, from })
    }
}

struct OtherTill;

#[service]
impl OtherTill {
    async fn take(&self, _cmd: OtherTake, _tx: &mut Tx) -> Answer<(u32, u32), OtherRefused> {
        panic!("it has counted already");
    }
}

async fn started() -> Node {
    Catga::builder().service(|_| Till).start().await.expect("it starts")
}

#[tokio::test]
async fn retries_get_equal_replies_and_rejections() {
    let node = started().await;
    for id in [1, 7] {
        let key = format!("k{id}");
        let first = node.send(Take { id }).key(&*key).await;
        assert_eq!(first.is_ok(), id == 7, "{first:?}");
        assert_eq!(node.send(Take { id }).key(&*key).await, first);
    }
}

#[tokio::test]
async fn answer_that_cannot_be_read_back_is_rejected() {
    let node = started().await;
    let position = node.position();
    let fault = unreadable(node.send(Take { id: 2 }).key("k").await);
    assert!(fault.message().contains("the answer of `payment.take`"), "{fault}");
    assert!(fault.message().contains("`note` differs"), "{fault}");
    assert_eq!(node.position(), position);
}

#[tokio::test]
async fn undecodable_answer_is_never_reported_as_not_executed() {
    let dir = tempfile::tempdir().expect("a directory");
    // The other release runs first, since only a rollback starts on answers that it cannot read.
    let node = Catga::builder().service(|_| OtherTill).data_dir(dir.path()).start().await;
    let node = node.expect("it starts");
    node.publish(catga_tests::office::noted("a", "one")).await.expect("recorded");
    node.shutdown().await;

    let node = Catga::builder().service(|_| Till).data_dir(dir.path()).start().await;
    let node = node.expect("it starts");
    let mut reports = Vec::new();
    for id in [1, 7] {
        let first = node.send(Take { id }).key(format!("k{id}")).reported().await;
        reports.push((id, first.report.expect("it was admitted")));
    }
    node.shutdown().await;
    drop(node);

    let node = Catga::builder().service(|_| OtherTill).data_dir(dir.path()).start().await;
    let node = node.expect("another release starts");
    for (id, report) in reports {
        let by_key = node.send(OtherTake { id }).key(format!("k{id}")).reported().await;
        let by_id = node.send(OtherTake { id }).id(report.message_id).reported().await;
        let fault_of = |answer: Answer<(u32, u32), OtherRefused>| match answer {
            Err(Failure::Fault(fault)) => fault,
            answer => panic!("the answer has another type: {answer:?}"),
        };
        let fault = fault_of(by_key.answer);
        assert_eq!((fault.code(), fault.outcome()), (FaultCode::Unreadable, Outcome::Unknown));
        let position = report.position.expect("it was recorded");
        assert!(fault.message().contains(&format!("offset {}", position.offset)), "{fault}");
        assert_eq!(by_key.report.and_then(|report| report.position), Some(position));
        // Message ids of an earlier start are expired.
        assert_eq!(fault_of(by_id.answer).outcome(), Outcome::Unknown);
    }
    node.shutdown().await;
}
