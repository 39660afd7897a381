//! A saga as a person writes it. `outline.json` is its outline, and `edited.rs` the result of the page's edits.

use std::time::Duration;

use catga::prelude::*;
use futures_util::future::{Either, select, try_join};

#[derive(Command, Serialize, Deserialize)]
#[command(name = "written.run", reply = u32)]
pub(crate) struct Run(pub(crate) u32);

pub(crate) struct Written;

#[service]
impl Written {
    async fn run(&self, cmd: Run, saga: &Saga) -> Answer<u32> {
        let id: Uuid = saga.id("付款😀"); // stays the same
        let count = move || async move { Answer::<_>::Ok(u32::from(id.is_nil())) };

        // Both at once.
        try_join(saga.run("left", count), saga.run(&("right", cmd.0), count)).await?;
        let Some(turns) = cmd.0.checked_sub(1) else { return Ok(0) };
        for turn in 0..turns {
            if turn == 7 {
                break;
            }
        }
        let term = saga.sleep(Duration::from_secs(5));
        match select(saga.run("ask", count), term).await {
            Either::Left((asked, _)) => asked.map(drop)?,
            // Too late.
            Either::Right(_) => saga.keep(),
        }
        saga.run("last", count).await
    }
}
