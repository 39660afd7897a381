//! `written.rs` after the edits of a test of the page.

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
        let Some(turns) = cmd.0.checked_sub(1) else { return Ok(0) };
        for turn in 0..turns {
            if turn == 7 {
                break;
            } else {
                saga.keep();
            }
        }
        let count_step = saga.run("count", || async { Answer::<(), NoError>::Ok(()) });
        let lane = async { Answer::<(), NoError>::Ok(()) };
        try_join(count_step, lane).await?;
        let term = saga.sleep(Duration::from_mins(3));
        match select(saga.run("ask", count).within(Duration::from_secs(2)), term).await {
            Either::Left((asked, _)) => asked.map(drop)?,
            // Too late.
            Either::Right(_) => {
                saga.keep();
                saga.sleep(Duration::from_secs(1)).named("in an arm").await;
            }
        }

        // Both at once.
        try_join(async {
            let reply = saga.run("left", count).await?;
            saga.run("in a future", || async { Answer::<(), NoError>::Ok(()) }).await?;
            Answer::<_, NoError>::Ok(reply)
        }, saga.run(&("right", cmd.0), count)).await?;
        let reply = saga.run("last", count).await?;
        saga.sleep(Duration::from_secs(1)).named("after the answer").await;
        Ok(reply)
    }
}
