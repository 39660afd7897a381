//! Tests the examples in the pages for operators.

#[doc = include_str!("../../../docs/operate/run.md")]
struct Run;

#[doc = include_str!("../../../docs/reference/commands.md")]
struct Commands;

#[doc = include_str!("../../../docs/operate/background-work.md")]
struct BackgroundWork;
