//! Sagas: workflows of several steps that survive a crash, and compensate their steps when they fail.
//!
//! A saga is a handler that takes a [`Saga`]. The result of each [`Step`] is recorded. After a restart the handler runs
//! again from its first line, and a recorded step returns its result without running.
//!
//! ```
//! use catga::prelude::*;
//!
//! #[derive(Command, Serialize, Deserialize)]
//! #[command(name = "tea.brew", reply = u32)]
//! struct Brew {}
//!
//! struct Kitchen;
//!
//! #[service]
//! impl Kitchen {
//!     async fn brew(&self, _cmd: Brew, saga: &Saga) -> Answer<u32> {
//!         saga.sleep(std::time::Duration::from_millis(3)).await;
//!         saga.run("measure", || async { Ok(80) }).await
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> catga::Result<()> {
//! let node = Catga::builder().service(|_| Kitchen).start().await?;
//! assert_eq!(node.send(Brew {}).key("pot-1").await, Ok(80));
//! # Ok(())
//! # }
//! ```
//!
//! Operators list and repair sagas with [`Sagas`](crate::admin::Sagas). The guide is `docs/guide/sagas.md`.

pub use catga_vocabulary::saga::{NextAll, Step, Waits};

use crate::MessagePack;

/// The second argument of a handler whose steps are recorded; [`catga_vocabulary::saga::Saga`] has its methods.
pub type Saga = catga_vocabulary::saga::Saga<MessagePack>;
