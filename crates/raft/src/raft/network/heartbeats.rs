//! Sends heartbeats, one at a time. Each round of reads asks for one, but needs the answers of only a quorum. So a
//! follower that answers after a quorum rests for a moment. The delay is safe: openraft counts an answer for the time
//! at which it has asked for the heartbeat.

use std::time::Duration;

use futures_util::stream::{BoxStream, Stream, StreamExt, unfold};
use openraft::AsyncRuntime;
use openraft::async_runtime::Instant;
use openraft::raft::AppendEntriesRequest;

use super::pipeline::StreamAnswer;
use super::{PeerClient, SentAppend};
use crate::raft::runtime::Now;
use crate::{Rt, TypeConfig};

/// How long a follower rests, and so how long reads pause when another one stalls.
const REST: Duration = Duration::from_millis(6);

/// Streams the answers to `requests`.
pub(super) fn answers<S>(client: &mut PeerClient, requests: S) -> BoxStream<'_, StreamAnswer>
where
    S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
{
    Box::pin(unfold((client, requests), |(client, mut requests)| async move {
        let request = requests.next().await?;
        let answer = send(client, request).await;
        Some((answer, (client, requests)))
    }))
}

async fn send(client: &mut PeerClient, request: AppendEntriesRequest<TypeConfig>) -> StreamAnswer {
    if let Some(until) = client.rests_until.take().filter(|until| Now::now() < *until) {
        Rt::sleep_until(until).await;
    }
    let sent_at = Now::now();
    let outcome = client.send_append(&request, client.append_timeout());
    let outcome = outcome.await?;
    let answer = client.check_outcome(&SentAppend::of(&request), outcome)?;
    let now = Now::now();
    if client.network.prompt_for_reads.release(client, &sent_at) {
        client.rests_until = Some(now + REST);
    } else if answer.is_ok() {
        client.network.prompt_for_reads.keep(client.id, now);
    }
    Ok(answer)
}
