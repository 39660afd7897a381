//! Fetches one page of events from the source, with one request for each part of the page.

use std::time::Duration;

use catga_core::{Fault, NO_CONTEXT};
use prost::Message;

use super::page::{NAME, Page, Read};
use super::source::POLL_TIME;
use crate::calls::{Calls, Link, Repeat, request};

/// The time for the response to arrive, after the source has waited [`POLL_TIME`] for events.
const RETURN_TIME: Duration = Duration::from_secs(3);

/// Fetches the page that `read` asks for.
pub(super) async fn read_page(link: &Link, calls: &Calls, mut read: Read) -> Result<Page, Fault> {
    let mut got = Vec::new();
    loop {
        read.got_bytes = got.len() as u64;
        let request = request::new(NAME, 1, read.encode_to_vec().into(), &NO_CONTEXT);
        // A query that stays silent is usually repeated. A long poll is silent on purpose, and so is not. The source
        // answers a probe and the read of a further part at once.
        let is_long_poll = !read.is_probe && read.got_bytes == 0;
        let repeat = if is_long_poll { Repeat::Never } else { Repeat::Query };

        let part = link.reply(calls, request, repeat, POLL_TIME + RETURN_TIME).await?;
        if let Some(page) = Page::add_part(&mut got, part).map_err(|why| link.unreadable(&why))? {
            return Ok(page);
        }
    }
}
