//! Runs each program of the guides and recipes on one shard and on four. `build.rs` takes them out of the pages.
//!
//! Each program has a module, which gives its messages their keys and uses it as a client would. [`program`] says which
//! runs follow, and holds the list in the guide to shards against their results.

#![allow(
    dead_code,
    unreachable_pub,
    unused_imports,
    unused_macros,
    unused_qualifications,
    unused_variables,
    clippy::large_futures,
    clippy::redundant_clone,
    clippy::unit_arg,
    clippy::unwrap_used,
    reason = "each module includes a page, with its `main`"
)]
#![allow(clippy::print_stderr, reason = "a failed test shows which of its runs has failed")]

/// Includes the items of a program. `page!(…)` is then one of its expressions, and sees the variables around it.
macro_rules! program {
    ($name:literal) => {
        use crate::app::*;
        use crate::program::*;

        const PROGRAM: &str = $name;

        include!(concat!(env!("OUT_DIR"), "/", $name, "/items.rs"));

        macro_rules! page {
            ($part:literal) => {
                include!(concat!(env!("OUT_DIR"), "/", $name, "/", $part, ".rs"))
            };
        }
    };
}

/// The declarations that the guide must list for a program: their text, and their effect.
macro_rules! declarations {
    ($($calls:tt)*) => {
        Declarations { text: stringify!($($calls)*), add: |shards| shards $($calls)* }
    };
}

/// Lets a test read what a program prints.
macro_rules! println {
    ($($arguments:tt)*) => {
        crate::app::print(format!($($arguments)*))
    };
}

mod app;
mod guides;
mod program;
mod recipes;

/// The programs that do not run here, each with the reason.
const LEFT_OUT: &[(&str, &str)] = &[
    ("guide/own-database.md#2-write-the-saga", "its steps need a server of PostgreSQL"),
    ("recipes/read-models-in-mongodb.md", "its subscriber needs a server of MongoDB"),
];

#[test]
fn each_program_runs_on_shards_or_is_left_out_for_a_reason() {
    let programs: Vec<_> =
        include_str!(concat!(env!("OUT_DIR"), "/programs.txt")).lines().collect();
    let tests = concat!(include_str!("guides.rs"), include_str!("recipes.rs"));
    for name in &programs {
        let has_run = tests.contains(&format!("program!({name:?});"));
        let is_left_out = LEFT_OUT.iter().any(|(left_out, _reason)| left_out == name);
        assert!(has_run != is_left_out, "{name} needs either a module or a line in `LEFT_OUT`");
    }

    let left_out = LEFT_OUT.iter().map(|(name, _reason)| (*name).to_owned());
    for name in left_out.chain(program::rows_of_guide().map(|row| row.program)) {
        assert!(programs.contains(&name.as_str()), "{name} is listed, but is no program");
    }
}
