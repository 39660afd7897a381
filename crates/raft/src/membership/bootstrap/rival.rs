//! Prevents two members from each serving a journal of its own, as after a restore on both of their machines.
//!
//! A node that is alone in its journal asks the configured members before it serves. It answers them before it asks, so
//! of two that reach each other, at least one notices. That one marks its directory: it would otherwise serve as soon as
//! it starts while the other is down.

use std::io;
use std::path::Path;

use catga_host::{Files, Open};
use catga_journal::segment::SegmentError;
use futures_util::future::join_all;

use super::agree::ANSWER_TIMEOUT;
use super::messages::Introduction;
use super::{Bootstrap, BootstrapError, InitialMembership};
use crate::{Address, DataDir, PeerTransport, Peers, Recipient, Topic};

/// An empty file in the directory of a node that has met another journal.
const MARK: &str = "second-journal";

/// Fails if the node of `dir` has met another journal at an earlier start.
pub(crate) fn check_unmarked(dir: &DataDir) -> Result<(), BootstrapError> {
    let mark = dir.path().join(MARK);
    match dir.files().open(&mark, Open::Read) {
        Ok(_) => Err(BootstrapError::SecondJournal { other: "another member".to_owned(), mark }),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(source) => Err(SegmentError::Io { path: mark, source }.into()),
    }
}

/// Fails, and marks `dir`, if one of the members at `others` has a journal that also began on a single node. The
/// members of a cluster from before a restore are no rivals: this node rejects them.
pub(crate) async fn check_no_rival(
    transport: &PeerTransport,
    bootstrap: &Bootstrap,
    dir: &DataDir,
    others: &[Address],
) -> Result<(), BootstrapError> {
    let own = bootstrap.introduction();
    let incarnation = own.initial.as_ref().map(|initial| initial.incarnation);
    let asks = others.iter().map(|address| {
        let to = Recipient { address: address.clone(), id: None };
        transport.call(&to, Topic::Membership, vec![own.encode()], ANSWER_TIMEOUT)
    });
    let answers = join_all(asks).await;
    transport.disconnect_from(others);

    let is_rival = |theirs: InitialMembership| {
        theirs.members.len() == 1 && Some(theirs.incarnation) != incarnation
    };
    let rival = others.iter().zip(answers).find_map(|(address, answer)| {
        let theirs = Introduction::read(answer.ok()?).ok()?.initial?;
        is_rival(theirs).then_some(address)
    });
    let Some(address) = rival else { return Ok(()) };
    let mark = dir.path().join(MARK);
    if let Err(source) = create(&*dir.files(), dir.path(), &mark).await {
        return Err(SegmentError::Io { path: mark, source }.into());
    }
    Err(BootstrapError::SecondJournal { other: format!("the member at {address}"), mark })
}

async fn create(files: &dyn Files, dir: &Path, mark: &Path) -> io::Result<()> {
    let file = files.open(mark, Open::Create)?;
    file.sync().await?;
    files.sync_dir(dir).await
}
