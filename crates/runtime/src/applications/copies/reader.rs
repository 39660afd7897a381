use std::time::Duration;

use catga_core::{Fault, NO_CONTEXT};
use prost::Message;

use super::page::{NAME, Page, Read};
use super::source::POLL_TIME;
use crate::calls::{Calls, Link, Repeat, request};

/// How much longer than the source an importer waits.
const RETURN_TIME: Duration = Duration::from_secs(3);

/// Gets the page that `read` asks for, in as many parts as it has.
pub(super) async fn read_page(link: &Link, calls: &Calls, mut read: Read) -> Result<Page, Fault> {
    let mut got = Vec::new();
    loop {
        read.got_bytes = got.len() as u64;
        let request = request::new((NAME, 1), read.encode_to_vec().into(), &NO_CONTEXT);
        // A long poll is silent on purpose.
        let repeat =
            if read.is_probe || read.got_bytes > 0 { Repeat::Query } else { Repeat::Never };
        let part = link.reply(calls, request, repeat, POLL_TIME + RETURN_TIME).await?;
        if let Some(page) = Page::add_part(&mut got, part).map_err(|why| link.unreadable(&why))? {
            return Ok(page);
        }
    }
}
