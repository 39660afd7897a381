//! A batch of lines and its receipt, which are JSON, and their way from any node to the leader.

use std::time::Duration;

use bytes::Bytes;
use catga_core::{Fault, FaultCode, Offset};
use futures_util::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::line::Line;
use super::{QUESTION, recording, undeclared};
use crate::node::NodeInner;
use crate::node::call::appending::wait_until_folded;
use crate::{Node, Question, Questions, Unanswered};

/// The most lines of a batch, whose effects are in flight together.
pub(super) const LINES_MAX: usize = 1000;

/// How long a batch is retried. That covers several elections.
const PATIENCE: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

const RECORD: Question =
    Question { name: QUESTION, bytes_max: 4 << 20, wait: Duration::from_secs(20) };
const PROBE: Question = Question { wait: Duration::from_secs(2), ..RECORD };

/// The first events of an input. It is the value of the record of an import.
#[derive(Clone, Copy, PartialEq, prost::Message, Serialize, Deserialize)]
pub(super) struct Prefix {
    #[prost(uint64, tag = "1")]
    pub(super) events: u64,
    /// See [`Line::hash_after`].
    #[prost(fixed64, tag = "2")]
    pub(super) hash: u64,
}

/// Lines that are recorded only if their import is at `after`, so that a batch can be repeated.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Batch {
    pub(super) name: String,
    pub(super) after: Prefix,
    /// Each with the prefix that it ends.
    pub(super) lines: Vec<(Prefix, Line)>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Receipt {
    pub(super) recorded: Prefix,
    pub(super) offset: Offset,
    /// The most bytes of a batch.
    pub(super) bytes_max: usize,
}

/// The answer of the leader. An error has the code and the message of a fault.
type Answer = Result<Receipt, (String, String)>;

pub(super) fn encode(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("its maps have texts as keys").into()
}

pub(super) fn decode<T: DeserializeOwned>(json: &[u8]) -> Result<T, Fault> {
    serde_json::from_slice(json).map_err(|it| Fault::invalid(format!("malformed batch: {it}")))
}

/// Has the leader record `batch`. Waiting for the views keeps their lag, which delays commands, within one batch.
pub(super) async fn submit(node: &Node, batch: Bytes) -> Result<Bytes, Fault> {
    let context = &node.0.context;
    let until = context.host.now() + PATIENCE;
    loop {
        context.lifecycle.check_call()?;
        match ask_leader(node, batch.clone()).await {
            Ok(receipt) => {
                if receipt.recorded.events == 0 {
                    check_members(node).await?;
                }
                context.wait_applied(receipt.offset).await;
                wait_until_folded(&node.0, receipt.offset).await;
                return Ok(encode(&receipt));
            }
            Err(fault) if fault.is_retryable() && context.host.now() < until => {
                context.host.sleep(RETRY_PAUSE).await;
            }
            Err(fault) => return Err(fault),
        }
    }
}

async fn ask_leader(node: &Node, batch: Bytes) -> Result<Receipt, Fault> {
    if node.0.context.runs_here() {
        return Box::pin(recording::record(&node.0, &batch)).await;
    }
    let leader = node.0.context.journal.leadership().leader;
    let leader = leader.ok_or_else(|| Fault::new(FaultCode::NotLeader, "there is no leader"))?;
    match Questions::of(node).ask(&leader, RECORD, batch).await {
        Ok(answer) if answer.is_empty() => Err(undeclared(leader.as_str())),
        Ok(answer) => decode::<Answer>(&answer)?.map_err(|(code, message)| {
            Fault::new(FaultCode::parse(&code).unwrap_or(FaultCode::Internal), message)
        }),
        Err(why) => {
            check_members(node).await?;
            Err(Fault::new(FaultCode::InDoubt, format!("no receipt from {leader}: {why}")))
        }
    }
}

pub(super) async fn answer(node: &NodeInner, batch: Bytes) -> Result<Bytes, Unanswered> {
    let receipt = Box::pin(recording::record(node, &batch)).await;
    let answer: Answer = receipt.map_err(|it| (it.code().as_str().into(), it.message().into()));
    Ok(encode(&answer))
}

/// Fails if a running member does not know imported events.
async fn check_members(node: &Node) -> Result<(), Fault> {
    let members = node.0.context.peers.as_ref().map(|it| it.members()).unwrap_or_default();
    let asked = members.iter().map(|it| Questions::of(node).ask(&it.name, PROBE, Bytes::new()));
    for (member, answer) in members.iter().zip(join_all(asked).await) {
        if let Err(Unanswered::OlderBuild | Unanswered::NoOperatorRoutes) = answer {
            let message = format!(
                "{} runs an older build, whose subscribers would act on imported events; finish the upgrade",
                member.name
            );
            return Err(Fault::new(FaultCode::UpgradePending, message));
        }
    }
    Ok(())
}
