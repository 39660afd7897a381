//! Fetches one page of events from the exporting application (the *source*). A large page arrives in several parts,
//! with one request for each.

use std::time::Duration;

use bytes::Bytes;
use catga_calls::CallRequest;
use catga_host::BoxFuture;
use catga_vocabulary::{Fault, NO_CONTEXT};
use prost::Message;

use super::page::{NAME, Page, Read};
use super::source::POLL_TIME;
use crate::base::context::NodeContext;
use crate::calls::{Calls, Link, Repeat, request};

/// The extra time allowed for the response to arrive, on top of the [`POLL_TIME`] that the source may wait for events.
const RETURN_TIME: Duration = Duration::from_secs(3);

/// The node that asks the source.
#[derive(Clone, Copy)]
pub(super) enum Importer<'a> {
    Starting(&'a NodeContext),
    Running(&'a Calls),
}

impl<'a> Importer<'a> {
    fn reply(
        self,
        link: &'a Link,
        request: CallRequest,
        repeat: Repeat,
    ) -> BoxFuture<'a, Result<Bytes, Fault>> {
        let within = POLL_TIME + RETURN_TIME;
        match self {
            Self::Starting(node) => link.reply_at_start(node, request, repeat, within),
            Self::Running(calls) => link.reply(calls, request, repeat, within),
        }
    }
}

/// Fetches the page that `read` asks for.
pub(super) async fn read_page(
    link: &Link,
    importer: Importer<'_>,
    mut read: Read,
) -> Result<Page, Fault> {
    let mut got = Vec::new();
    loop {
        read.got_bytes = got.len() as u64;
        let request = request::new(NAME, 1, read.encode_to_vec().into(), &NO_CONTEXT);
        // A query is normally sent again if no response comes soon. Turn that off for a long poll, where the source
        // waits for new events on purpose. The source answers two kinds of request at once: one for a further part, and
        // a probe, which only asks whether the source still has a certain effect.
        let is_long_poll = !read.is_probe && read.got_bytes == 0;
        let repeat = if is_long_poll { Repeat::Never } else { Repeat::Query };

        let part = importer.reply(link, request, repeat).await?;
        if let Some(page) = Page::add_part(&mut got, part).map_err(|why| link.unreadable(&why))? {
            return Ok(page);
        }
    }
}
