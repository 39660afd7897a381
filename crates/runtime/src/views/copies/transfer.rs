//! Both sides of the transfer of a view between members. The receiver verifies the files by their own checksums.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catga_core::{NodeName, Offset};
use catga_host::{Open, timeout};
use prost::Message;

use super::source::Source;
use crate::Unanswered;
use crate::base::context::NodeContext;
use crate::command::forward::question::IncomingQuestion;
use crate::views::provenance::Proof;
use crate::views::stored_view::{CopyError, StoredView, on_thread, remove_copies};

/// The name of the question. An older build refuses it like any unknown one.
pub(crate) const QUESTION: &str = "view-copy";

/// Small, since forwarded commands share the connection.
const PART_BYTES: usize = 256 << 10;

/// More unwritten data could delay the syncs of the log.
const SYNC_BYTES: u64 = 16 << 20;

const OFFER_WAIT: Duration = Duration::from_secs(2);
const PART_WAIT: Duration = Duration::from_secs(10);

/// How long a member may be silent during a transfer.
const SILENCE_MAX: Duration = Duration::from_secs(15);

/// The pause before a silent member is asked again.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(250);

#[derive(Clone, PartialEq, Message)]
struct Request {
    /// The name of one of the view's files.
    #[prost(string, tag = "1")]
    file: String,
    #[prost(uint32, tag = "2")]
    version: u32,
    /// The first byte of the part. Without it, the request is for an offer.
    #[prost(uint64, optional, tag = "3")]
    at: Option<u64>,
    /// The copy of the earlier parts; zero for the first part.
    #[prost(fixed64, tag = "4")]
    copy: u64,
    #[prost(uint64, tag = "5")]
    forgotten_upto: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Response {
    /// The proof that a copy would have now.
    #[prost(message, optional, tag = "1")]
    offer: Option<Proof>,
    /// Zero while the copy is being made.
    #[prost(fixed64, tag = "2")]
    copy: u64,
    /// Empty at the end of the file.
    #[prost(bytes = "bytes", tag = "3")]
    part: Bytes,
    #[prost(string, optional, tag = "4")]
    error: Option<String>,
}

pub(super) async fn answer(
    node: &NodeContext,
    sources: &[Arc<Source>],
    body: Bytes,
) -> Result<Bytes, Unanswered> {
    let request = Request::decode(body).map_err(|_| Unanswered::Unreadable)?;
    let failed = |why: CopyError| Response { error: Some(why.to_string()), ..Response::default() };
    Ok(respond(node, sources, request).await.unwrap_or_else(failed).encode_to_vec().into())
}

async fn respond(
    node: &NodeContext,
    sources: &[Arc<Source>],
    request: Request,
) -> Result<Response, CopyError> {
    let lacks = |what| CopyError::Unusable(format!("the member does not have this {what}"));
    let mut of_version =
        sources.iter().filter(|it| it.view.provenance().version == request.version);
    let (source, index) = of_version
        .find_map(|it| Some((it, it.file_names().iter().position(|name| *name == request.file)?)))
        .ok_or_else(|| lacks("version of the view"))?;
    let Some(at) = request.at else {
        let proof = source.view.provenance().proof(&*node.journal, source.view.complete_upto());
        return Ok(Response { offer: Some(proof.await), ..Response::default() });
    };
    let mut id = request.copy;
    if id == 0 {
        let made = timeout(&*node.host, PART_WAIT / 2, source.copy(Offset(request.forgotten_upto)));
        let Ok(made) = made.await else { return Ok(Response::default()) };
        id = made?.id;
    }
    let file = source.fetched(id).ok_or_else(|| lacks("copy any more"))?.files.swap_remove(index);
    let read = async move {
        let failed = |error| CopyError::io(Path::new(&request.file), &error);
        let rest = file.len().map_err(failed)?.saturating_sub(at);
        let mut part = vec![0; rest.min(PART_BYTES as u64) as usize];
        file.read_at(&mut part, at).map_err(failed)?;
        Ok(Response { copy: id, part: part.into(), ..Response::default() })
    };
    on_thread(&*node.host, Box::pin(read)).await
}

/// Fetches one view from one member. A member that may answer later is [`CopyError::Unavailable`].
pub(super) struct Fetch<'a> {
    pub(super) node: &'a NodeContext,
    pub(super) view: &'a dyn StoredView,
    pub(super) member: NodeName,
}

impl Fetch<'_> {
    pub(super) async fn offer(&self) -> Result<Proof, CopyError> {
        let file = self.view.file_names().into_iter().next().unwrap_or_default();
        Ok(self.ask(&self.request(file), OFFER_WAIT).await?.offer.unwrap_or_default())
    }

    /// Replaces the files in `dir` by those of a copy. They are not durable yet.
    pub(super) async fn download(&self, dir: &Path) -> Result<(), CopyError> {
        let files = self.node.host.files();
        let mut request = self.request(String::new());
        files.create_dir(dir).await.map_err(|error| CopyError::io(dir, &error))?;
        remove_copies(&*files, dir, "");
        for name in self.view.file_names() {
            let path = dir.join(&name);
            let failed = |error| CopyError::io(&path, &error);
            let file = files.open(&path, Open::Create).map_err(failed)?;
            (request.file, request.at) = (name, Some(0));
            while let Some(at) = request.at {
                let Response { copy, part, .. } = self.part(&request).await?;
                request.copy = copy;
                request.at = (!part.is_empty()).then_some(at + part.len() as u64);
                let file = file.clone();
                let path = path.clone();
                let write = async move {
                    let mut written = file.write_at(&part, at);
                    if written.is_ok() && at > 0 && at.is_multiple_of(SYNC_BYTES) {
                        written = file.sync().await;
                    }
                    written.map_err(|error| CopyError::io(&path, &error))
                };
                on_thread(&*self.node.host, Box::pin(write)).await?;
            }
        }
        Ok(())
    }

    async fn part(&self, request: &Request) -> Result<Response, CopyError> {
        let host = &self.node.host;
        let mut heard_at = host.now();
        loop {
            match self.ask(request, PART_WAIT).await {
                Ok(Response { copy: 0, .. }) => heard_at = host.now(),
                Err(CopyError::Unavailable(_)) if host.now() < heard_at + SILENCE_MAX => {}
                answered => return answered,
            }
            host.sleep(RETRY_PAUSE).await;
        }
    }

    fn request(&self, file: String) -> Request {
        let version = self.view.provenance().version;
        let forgotten = self.node.journal.forgotten_upto();
        Request { file, version, forgotten_upto: forgotten.0, ..Request::default() }
    }

    async fn ask(&self, request: &Request, wait: Duration) -> Result<Response, CopyError> {
        let peers = self.node.peers.as_deref().expect("only a node with peers knows members");
        let name = QUESTION.to_owned();
        let body = request.encode_to_vec().into();
        let question = IncomingQuestion { name, body, bytes_max: 2 * PART_BYTES, wait };
        let answer = question.send(peers, &self.member).await;
        match answer.and_then(|it| Response::decode(it).map_err(|_| Unanswered::Unreadable)) {
            Ok(Response { error: Some(why), .. }) => Err(CopyError::Unusable(why)),
            Ok(response) => Ok(response),
            Err(why @ (Unanswered::Silent | Unanswered::Stopping)) => {
                Err(CopyError::Unavailable(why.to_string()))
            }
            // Only an older build passes this question on to its operator routes.
            Err(Unanswered::NoOperatorRoutes) => {
                Err(CopyError::Unusable(Unanswered::OlderBuild.to_string()))
            }
            Err(why) => Err(CopyError::Unusable(why.to_string())),
        }
    }
}
