//! Answers the requests that the courier receives.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use catga_host::{BoxFuture, timeout};
use catga_vocabulary::NodeName;
use tokio::sync::oneshot;

use super::wire::{self, PeerRequest, PeerResponse, Topic};
use super::{calls, heartbeats, transfer};
use crate::format::genesis::IndexMessage;
use crate::shared::TapeShared;
use crate::{Address, CourierHandler, InstanceId, read_index, snapshots};

/// The longest text of a rejection, so that it fits into any message.
const TEXT_BYTES_MAX: usize = 800;

/// The reference is weak because the node holds the courier, which holds this.
pub(crate) struct PeerServer(pub(crate) Weak<TapeShared>);

enum Unanswered {
    /// The request was not handled.
    Rejected(String),
    /// It may have been handled.
    Failed(String),
}

impl CourierHandler for PeerServer {
    fn handle(&self, request: Bytes) -> BoxFuture<'static, Bytes> {
        let shared = self.0.upgrade();
        Box::pin(async move {
            let response = match &shared {
                Some(shared) => respond(shared, request).await,
                None => Err(Unanswered::Rejected("the node has stopped".to_owned())),
            };
            let short = |mut text: String| {
                while text.len() > TEXT_BYTES_MAX {
                    text.pop();
                }
                Some(text)
            };
            wire::encode(&response.unwrap_or_else(|unanswered| match unanswered {
                Unanswered::Rejected(why) => {
                    PeerResponse { rejection: short(why), ..PeerResponse::default() }
                }
                Unanswered::Failed(why) => {
                    PeerResponse { failure: short(why), ..PeerResponse::default() }
                }
            }))
        })
    }
}

async fn respond(shared: &Arc<TapeShared>, request: Bytes) -> Result<PeerResponse, Unanswered> {
    let request: PeerRequest = wire::decode(request).map_err(Unanswered::Rejected)?;
    let topic = request.topic();
    let instance = InstanceId(request.instance);
    let is_peer = request.incarnation.is_some() && request.incarnation == shared.incarnation();
    if is_peer {
        calls::announce(shared, request.place);
    } else if !matches!(topic, Topic::Status | Topic::ResponsePart) {
        let why = format!("{} has not opened the same incarnation of the journal", shared.name());
        return Err(Unanswered::Rejected(why));
    }
    let mut body = match topic {
        Topic::ResponsePart => {
            let rest = shared.split.lock().take_response((instance, request.id));
            rest.ok_or_else(|| Unanswered::Failed("the response has expired".to_owned()))?
        }
        _ => match assemble(shared, &request).map_err(Unanswered::Rejected)? {
            Some(body) => {
                let from = Address { name: NodeName::new(request.name), life: instance };
                dispatch(shared, from, topic, body).await?
            }
            None => Bytes::new(),
        },
    };
    let part_bytes = calls::part_bytes(shared);
    let mut rest = None;
    if body.len() > part_bytes {
        let later = body.split_off(part_bytes);
        let now = shared.host.now();
        rest = Some(
            shared.split.lock().keep_response(instance, later, now).map_err(Unanswered::Failed)?,
        );
    }
    let place = if is_peer { shared.view().cursor.at.place } else { 0 };
    Ok(PeerResponse { place, rest, body, ..PeerResponse::default() })
}

/// The whole body of a request; none if further parts follow.
fn assemble(shared: &TapeShared, request: &PeerRequest) -> Result<Option<Bytes>, String> {
    if request.offset == 0 && !request.has_more {
        return Ok(Some(request.body.clone()));
    }
    let key = (InstanceId(request.instance), request.id);
    let mut body = shared.split.lock().take_request(key, request.offset)?;
    let limit = calls::message_bytes_max(shared);
    if body.len() + request.body.len() > limit {
        return Err(format!("it exceeds the limit of {limit} bytes"));
    }
    body.extend_from_slice(&request.body);
    if !request.has_more {
        return Ok(Some(body.into()));
    }
    shared.split.lock().keep_request(key, body, shared.host.now()).map(|()| None)
}

async fn dispatch(
    shared: &Arc<TapeShared>,
    from: Address,
    topic: Topic,
    body: Bytes,
) -> Result<Bytes, Unanswered> {
    let name = |body: &[u8]| NodeName::new(String::from_utf8_lossy(body));
    let empty = |()| Bytes::new();
    let response = match topic {
        Topic::Application => return application(shared, from.name, body).await,
        Topic::Status => wire::decode(body).map(|status| heartbeats::answer(shared, &from, status)),
        Topic::ReadIndex => {
            let within = shared.options.timing.answer_timeout;
            match timeout(&*shared.host, within, read_index::confirm_here(shared)).await {
                Ok(Ok(index)) => Ok(wire::encode(&IndexMessage::from(index))),
                Ok(Err(fault)) => Err(fault.message().to_owned()),
                Err(_) => Err(shared.obstacle(&shared.view())),
            }
        }
        Topic::Transfer => Box::pin(transfer::pass_to(shared, &name(&body))).await.map(empty),
        Topic::Claim => transfer::claim_leadership(shared, body).await.map(empty),
        Topic::Forget => {
            shared.members.lock().forget(&name(&body), shared.host.now());
            Ok(Bytes::new())
        }
        Topic::SnapshotOpen => snapshots::offer(shared).await,
        Topic::SnapshotRead => snapshots::read(shared, body).await,
        Topic::SnapshotClose => snapshots::close(shared, body).map(empty),
        Topic::Unknown | Topic::ResponsePart => {
            Err("this build does not know the topic".to_owned())
        }
    };
    response.map_err(Unanswered::Rejected)
}

/// Runs the application's handler on the node's host: this future may run on the courier's thread.
async fn application(
    shared: &TapeShared,
    from: NodeName,
    body: Bytes,
) -> Result<Bytes, Unanswered> {
    let Some(handler) = shared.handler.lock().clone() else {
        return Err(Unanswered::Rejected(format!("{} does not serve requests", shared.name())));
    };
    let (mut reply, response) = oneshot::channel();
    let handle = async move {
        let response = handler.handle(&from, body);
        let closed = Box::pin(reply.closed());
        let response = match futures_util::future::select(response, closed).await {
            futures_util::future::Either::Left((response, _)) => response,
            // The courier has dropped the request, so its concurrency limit no longer covers this handler.
            futures_util::future::Either::Right(_) => return,
        };
        let _ = reply.send(response);
    };
    drop(shared.host.spawn("peer-request", Box::pin(handle)));
    response.await.map_err(|_| Unanswered::Failed("the handler has ended".to_owned()))
}
