//! The protocol by which a starting node downloads the copy of a view from another member. This file has both sides:
//! [`answer`] runs on the member that has the view, and [`Fetch`] on the starting node, the *receiver*.
//!
//! A *copy* is the view's files at some offset. The receiver first asks for an *offer*: the [`Proof`] that the member's
//! copy would have, which says what journal and what code made the view. It then downloads each file in *parts*. A
//! request's `at` is the byte position of the part.
//!
//! | phase | request | response | next phase |
//! |---|---|---|---|
//! | offer | no `at` | the proof that a copy would have | first part, if the node chooses this member |
//! | first part | `at` and `copy_id` are 0 | `copy_id` is 0: the copy is still being made | first part, after a pause |
//! | | | the id of the copy, and some bytes | next part |
//! | next part | `at`, and the id of the copy | some bytes | next part |
//! | | | no bytes: the file has ended | next part, at the start of the next file; or done |
//! | any | | `error` | failed |
//!
//! The parts have no checksums. The receiver verifies the downloaded files by the checksums that they contain.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_host::{Open, timeout};
use catga_vocabulary::{NodeName, Offset};
use prost::Message;

use super::source::CopySource;
use crate::Unanswered;
use crate::base::context::NodeContext;
use crate::command::forward::question::PeerQuestion;
use crate::read_models::provenance::Proof;
use crate::read_models::stored_view::{CopyError, StoredView, on_thread, remove_copies};

/// The name under which the requests of this protocol are sent to a member.
pub(crate) const QUESTION: &str = "view-copy";

/// One response carries at most this many bytes of a file. It is small, since forwarded commands share the connection.
const PART_BYTES: usize = 256 << 10;

/// The receiver syncs a file each time it has written this many bytes. More unsynced data could delay the syncs of the
/// log.
const SYNC_BYTES: u64 = 16 << 20;

/// How long the receiver waits for an offer.
const OFFER_WAIT: Duration = Duration::from_secs(2);

/// How long the receiver waits for one part.
const PART_WAIT: Duration = Duration::from_secs(10);

/// How long a member may fail to answer during a download, before the receiver gives up on that member.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// The pause before a member is asked again, if it has not answered or its copy is not ready.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(250);

/// Asks for an offer, or for one part of a file.
#[derive(Clone, PartialEq, Message)]
struct Request {
    /// The name of one of the view's files. It also identifies the view.
    #[prost(string, tag = "1")]
    file: String,
    /// The version of the view.
    #[prost(uint32, tag = "2")]
    version: u32,
    /// The position of the part's first byte in the file. Without it, the request is for an offer.
    #[prost(uint64, optional, tag = "3")]
    at: Option<u64>,
    /// The id of the copy that the earlier parts came from; zero for the first part.
    #[prost(fixed64, tag = "4")]
    copy_id: u64,
    /// The receiver's journal has all events after this offset.
    #[prost(uint64, tag = "5")]
    forgotten_upto: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Response {
    /// The answer to a request for an offer: the proof that a copy would have now.
    #[prost(message, optional, tag = "1")]
    offer: Option<Proof>,
    /// The id of the copy that `part` is from; zero while the copy is being made.
    #[prost(fixed64, tag = "2")]
    copy_id: u64,
    /// The requested bytes; empty at the end of the file.
    #[prost(bytes = "bytes", tag = "3")]
    part: Bytes,
    /// Why the member cannot serve the request.
    #[prost(string, optional, tag = "4")]
    error: Option<String>,
}

/// Answers the encoded [`Request`] in `body` with an encoded [`Response`].
pub(super) async fn answer(
    node: &NodeContext,
    sources: &[Arc<CopySource>],
    body: Bytes,
) -> Result<Bytes, Unanswered> {
    let request = Request::decode(body).map_err(|_| Unanswered::Unreadable)?;
    let response = match respond(node, sources, request).await {
        Ok(response) => response,
        Err(why) => Response { error: Some(why.to_string()), ..Response::default() },
    };
    Ok(response.encode_to_vec().into())
}

async fn respond(
    node: &NodeContext,
    sources: &[Arc<CopySource>],
    request: Request,
) -> Result<Response, CopyError> {
    let missing = |what| CopyError::Unusable(format!("the member does not have this {what}"));
    let (source, file_index) =
        find_file(sources, &request).ok_or_else(|| missing("version of the view"))?;
    let Some(at) = request.at else {
        let offset = source.view.complete_upto();
        let proof = source.view.provenance().proof(&*node.journal, offset).await;
        return Ok(Response { offer: Some(proof), ..Response::default() });
    };

    let mut copy_id = request.copy_id;
    if copy_id == 0 {
        // Making a large copy can take longer than the receiver waits for a part. So after half of that wait, answer
        // "not ready" (`copy_id` 0). The copy is still completed in the background.
        let copy = timeout(&*node.host, PART_WAIT / 2, source.copy(Offset(request.forgotten_upto)));
        let Ok(copy) = copy.await else { return Ok(Response::default()) };
        copy_id = copy?.id;
    }

    let file = {
        let mut copy = source.copy_for_download(copy_id).ok_or_else(|| missing("copy any more"))?;
        copy.files.swap_remove(file_index)
    };
    let read_part = async move {
        let failed = |error| CopyError::io(Path::new(&request.file), &error);
        let remaining_bytes = file.len().map_err(failed)?.saturating_sub(at);
        let mut part = vec![0; remaining_bytes.min(PART_BYTES as u64) as usize];
        file.read_at(&mut part, at).map_err(failed)?;
        Ok(Response { copy_id, part: part.into(), ..Response::default() })
    };
    on_thread(&*node.host, Box::pin(read_part)).await
}

/// Finds the view that `request` asks for. Returns its source, and the index of the requested file within a copy.
fn find_file<'a>(
    sources: &'a [Arc<CopySource>],
    request: &Request,
) -> Option<(&'a Arc<CopySource>, usize)> {
    let mut of_version =
        sources.iter().filter(|source| source.view.provenance().version == request.version);
    of_version.find_map(|source| {
        let file_index = source.file_names().iter().position(|name| *name == request.file)?;
        Some((source, file_index))
    })
}

/// Fetches one view from one member.
///
/// If the member has not answered but may do so later, the methods fail with [`CopyError::Unavailable`]. If the member
/// has refused, they fail with [`CopyError::Unusable`].
pub(super) struct Fetch<'a> {
    pub(super) node: &'a NodeContext,
    pub(super) view: &'a dyn StoredView,
    pub(super) member: NodeName,
}

impl Fetch<'_> {
    /// Asks for the proof that the member's copy would have. The member makes no copy for this.
    pub(super) async fn offer(&self) -> Result<Proof, CopyError> {
        let file = self.view.file_names().into_iter().next().unwrap_or_default();
        let response = self.ask(&self.request(file), OFFER_WAIT).await?;
        Ok(response.offer.unwrap_or_default())
    }

    /// Removes all files in `dir`, and downloads the files of a copy into it. On return, the files are neither verified
    /// nor durable.
    pub(super) async fn download(&self, dir: &Path) -> Result<(), CopyError> {
        let files = self.node.host.files();
        // The same `Request` is reused for all files. It keeps the id of the copy, so that all parts come from the same
        // copy.
        let mut request = self.request(String::new());
        files.create_dir(dir).await.map_err(|error| CopyError::io(dir, &error))?;
        remove_copies(&*files, dir, "");

        for name in self.view.file_names() {
            let path = dir.join(&name);
            let file =
                files.open(&path, Open::Create).map_err(|error| CopyError::io(&path, &error))?;
            request.file = name;
            request.at = Some(0);
            while let Some(at) = request.at {
                let Response { copy_id, part, .. } = self.ask_for_part(&request).await?;
                request.copy_id = copy_id;
                request.at = if part.is_empty() { None } else { Some(at + part.len() as u64) };

                let file = file.clone();
                let path = path.clone();
                let write_part = async move {
                    let failed = |error| CopyError::io(&path, &error);
                    file.write_at(&part, at).map_err(failed)?;
                    if at > 0 && at.is_multiple_of(SYNC_BYTES) {
                        file.sync().await.map_err(failed)?;
                    }
                    Ok(())
                };
                on_thread(&*self.node.host, Box::pin(write_part)).await?;
            }
        }
        Ok(())
    }

    /// Repeats `request` until the member sends the part, refuses, or has been silent for [`SILENCE_MAX`].
    async fn ask_for_part(&self, request: &Request) -> Result<Response, CopyError> {
        let host = &self.node.host;
        let mut heard_at = host.now();
        loop {
            match self.ask(request, PART_WAIT).await {
                // The member is still making the copy, and there is no time limit for that.
                Ok(Response { copy_id: 0, .. }) => heard_at = host.now(),
                // The member is silent, but not yet for too long.
                Err(CopyError::Unavailable(_)) if host.now() < heard_at + SILENCE_MAX => {}
                result => return result,
            }
            host.sleep(RETRY_PAUSE).await;
        }
    }

    /// Builds a request for an offer. `file` is the name of one of the view's files.
    fn request(&self, file: String) -> Request {
        let version = self.view.provenance().version;
        let forgotten_upto = self.node.journal.forgotten_upto().0;
        Request { file, version, forgotten_upto, ..Request::default() }
    }

    /// Sends `request` once, and waits at most `wait` for the response.
    async fn ask(&self, request: &Request, wait: Duration) -> Result<Response, CopyError> {
        let peers = self.node.peers.as_deref().expect("only a node with peers knows members");
        let name = QUESTION.to_owned();
        let body = request.encode_to_vec().into();
        let question = PeerQuestion { name, body, bytes_max: 2 * PART_BYTES, wait };
        let answer = question.send(peers, &self.member).await;

        match answer.and_then(|body| Response::decode(body).map_err(|_| Unanswered::Unreadable)) {
            Ok(Response { error: Some(why), .. }) => Err(CopyError::Unusable(why)),
            Ok(response) => Ok(response),
            Err(why @ (Unanswered::Silent | Unanswered::Stopping)) => {
                Err(CopyError::Unavailable(why.to_string()))
            }
            Err(why) => Err(CopyError::Unusable(why.to_string())),
        }
    }
}
