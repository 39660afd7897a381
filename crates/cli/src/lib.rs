//! Commands for the operators of a program.
//!
//! The binary `catga` offers them. A program can offer them as its own commands, such as `shop members`, with one
//! line at the beginning of `main`:
//!
//! ```no_run
//! #[tokio::main]
//! async fn main() -> catga::Result<()> {
//!     catga_cli::run_operator_command().await;
//!     // Start the node here.
//!     Ok(())
//! }
//! ```
//!
//! `shop check BACKUP_DIR` then tells whether a new release can run on stored data.
//!
//! A program with a clap parser flattens [`Command`] into its own commands instead, and calls [`parse_arguments`].

mod admin_token;
mod applications;
mod arguments;
mod backups;
mod binary;
mod call;
pub mod certificates;
mod check;
pub mod client;
mod command;
mod completions;
mod config;
mod data_dir;
mod doctor;
mod enroll;
mod event_lines;
mod events;
mod failure;
mod help;
mod history;
mod incident;
mod inspect;
mod jobs;
mod join_token;
mod keys;
mod letters;
#[cfg(doctest)]
mod manual;
mod members;
mod moment;
mod new;
mod node;
mod node_name;
mod operator;
mod output;
mod passes;
mod pauses;
mod people;
mod performance;
mod pgo;
mod program;
mod program_builder;
mod progress;
mod rehearsal;
mod sagas;
mod schedules;
mod search;
mod status;
mod stopped;
mod subscribers;
mod table;

pub use admin_token::{TOKEN_FILE, operator_token};
pub use arguments::{parse_arguments, parse_matches};
#[doc(hidden)]
pub use binary::run_binary;
pub use catga_operator_api::status::{Journal, MemberStatus, Status};
pub use command::Command;
pub use data_dir::directory_of;
pub use doctor::print_checks;
pub(crate) use output::Done;
pub use output::{Output, OutputFormat};
pub use program::{Program, run_operator_command};
pub use status::{read_status, read_status_with_token};
