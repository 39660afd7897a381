use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use catga_host::BoxFuture;
use futures_util::FutureExt;

use crate::membership::bootstrap::Bootstrap;
use crate::membership::change::MembershipChanger;
use crate::membership::join::JoinHandler;
use crate::raft::serve::RaftRequestHandler;
use crate::wire::MessageKind;
use crate::{Peer, Serve, Topic};

/// Routes each request of a peer to its handler, once the handler is set.
pub(super) struct PeerRequestRouter {
    bootstrap: Arc<Bootstrap>,
    log: OnceLock<LogHandlers>,
    application: OnceLock<Arc<dyn Serve>>,
}

/// The handlers that need the log.
pub(super) struct LogHandlers {
    pub(super) log: RaftRequestHandler,
    pub(super) join: JoinHandler,
    pub(super) changer: MembershipChanger,
}

impl PeerRequestRouter {
    pub(super) fn new(bootstrap: Arc<Bootstrap>) -> Self {
        Self { bootstrap, log: OnceLock::new(), application: OnceLock::new() }
    }

    pub(super) fn set_log(&self, handlers: LogHandlers) {
        if self.log.set(handlers).is_err() {
            tracing::error!("the handlers of the log are already set");
        }
    }

    pub(super) fn set_application(&self, application: Arc<dyn Serve>) {
        if self.application.set(application).is_err() {
            tracing::error!("the handler of application requests is already set");
        }
    }
}

impl Serve for PeerRequestRouter {
    fn serve(
        &self,
        from: &Peer,
        topic: Topic,
        request: Bytes,
    ) -> BoxFuture<'static, Result<Bytes, String>> {
        let log = self.log.get();
        let is_member = || log.is_none_or(|log| log.join.is_member(from));
        let serving = match topic {
            Topic::Membership => match MessageKind::of(&request) {
                Ok(MessageKind::Join) => {
                    log.map(|log| log.join.clone().serve(from.clone(), request).boxed())
                }
                Ok(MessageKind::Change) if !is_member() => return reject_non_member(from),
                Ok(MessageKind::Change) => {
                    log.map(|log| log.changer.clone().serve(from.clone(), request).boxed())
                }
                _ => Some(Arc::clone(&self.bootstrap).serve(request).boxed()),
            },
            Topic::Application if !is_member() => return reject_non_member(from),
            Topic::Application => {
                log.inspect(|running| running.log.note_waiting(from.id));
                self.application.get().map(|handler| handler.serve(from, topic, request))
            }
            _ if log.is_some_and(|log| log.join.has_id_of_other(from)) => {
                return reject_non_member(from);
            }
            _ => log.map(|log| log.log.serve(from, topic, request)),
        };
        serving.unwrap_or_else(|| Box::pin(async { Err("the node is starting".to_owned()) }))
    }
}

/// Rejects a peer that is not a member according to the local log. Such a peer may still send join
/// requests, and Raft requests unless its id belongs to another node: it may have been added a
/// moment ago.
fn reject_non_member(peer: &Peer) -> BoxFuture<'static, Result<Bytes, String>> {
    let why = format!("{} is not a member of the cluster", peer.name);
    Box::pin(async { Err(why) })
}
