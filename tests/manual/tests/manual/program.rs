//! Runs one program of the manual, and checks what the guide to shards says about it.
//!
//! | shards | declared                        | what must hold                                           |
//! |--------|---------------------------------|----------------------------------------------------------|
//! | 1      | everything                      | the test passes                                          |
//! | 4      | everything                      | the test passes                                          |
//! | 4      | only the keys and the `streams` | the shards refuse something, or the test passes here too |
//!
//! The guide lists the program if the shards refuse anything in that last run, or if the test asks all shards.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use catga::__private::DeclaredContract;
use catga::Builder;
use catga::applications::{Export, Import, Shards};
use catga::bridges::MemoryBroker;
use catga::errors::StartError;
use catga_testkit::{ShardCalls, TestShards, VirtualHost};

use crate::app::{App, printed};

const GUIDE: &str = include_str!("../../../../docs/guide/shards.md");
const HEADING_OF_LIST: &str = "\n## The programs of this manual\n";

/// Each refusal of an undeclared part has these words.
const TO_DECLARE: &str = "to the `Shards`";

/// Five minutes before the schedule of the guide is due.
const START: &str = "2030-01-01T01:55:00Z";

/// An application that may call the shards of each program.
pub(crate) const FRONT: &str = "front";

/// The test of a program. It is boxed, so that the code which starts shards is compiled once.
type Test<'a> = &'a dyn Fn(Rc<App>) -> Pin<Box<dyn Future<Output = ()> + 'a>>;

pub(crate) struct Program {
    name: &'static str,
    builder: Box<dyn Fn(&Shard) -> Builder>,
    /// Makes a builder one of the shards, with the program's contract.
    join: fn(Builder, &Shard) -> Builder,
    list: Box<dyn Fn(usize) -> Shards>,
    declarations: Declarations,
}

/// What a program needs besides keys and `.streams`.
pub(crate) struct Declarations {
    pub(crate) text: &'static str,
    pub(crate) add: fn(Shards) -> Shards,
}

/// What the builder of one shard may use.
pub(crate) struct Shard {
    number: usize,
    pub(crate) list: Shards,
    pub(crate) calls: ShardCalls,
    pub(crate) broker: MemoryBroker,
    /// False in the run without the declarations of the guide's list.
    pub(crate) is_declared: bool,
}

/// A line of the list in the guide.
pub(crate) struct Row {
    pub(crate) program: String,
    declare: &'static str,
    noticed: &'static str,
    remark: &'static str,
}

impl Program {
    /// A program with the contract `C`.
    pub(crate) fn new<C: DeclaredContract>(
        name: &'static str,
        builder: impl Fn(&Shard) -> Builder + 'static,
    ) -> Self {
        let join = |builder: Builder, shard: &Shard| {
            let import = Import::sharded(shard.list.clone(), |_| shard.calls.clone());
            let export = Export::new().contract::<C>().trusted_shards(&shard.list);
            let export = export.trusted_caller(FRONT).over(shard.calls.clone());
            builder.shard(shard.number, import.contract::<C>()).export(export)
        };
        let list = Box::new(|count| Shards::hashed("app", count));
        let declarations = Declarations { text: "", add: |shards| shards };
        Self { name, builder: Box::new(builder), join, list, declarations }
    }

    /// Adds what each program has: the keys of its messages, and `.streams` for its aggregates.
    pub(crate) fn keys(self, add: fn(Shards) -> Shards) -> Self {
        self.list(move |count| add(Shards::hashed("app", count)))
    }

    /// For a page that has its own `Shards`.
    pub(crate) fn list(self, of_count: impl Fn(usize) -> Shards + 'static) -> Self {
        Self { list: Box::new(of_count), ..self }
    }

    pub(crate) fn needs(self, declarations: Declarations) -> Self {
        Self { declarations, ..self }
    }

    pub(crate) fn check(self, test: impl AsyncFn(&App)) {
        let test = &test;
        self.check_boxed(&|app| Box::pin(async move { test(&app).await }));
    }

    fn check_boxed(&self, test: Test<'_>) {
        self.run_declared(1, test);
        let has_asked_all = self.run_declared(4, test);
        let noticed = self.run_undeclared(test);

        let name = self.name;
        let Some(row) = rows_of_guide().find(|row| row.program == name) else {
            assert_eq!(noticed, None, "the guide to shards must list {name}");
            assert!(!has_asked_all, "the guide to shards must list {name}");
            assert_eq!(self.declarations.text, "", "{name} needs no declaration");
            return;
        };
        assert!(noticed.is_some() || has_asked_all, "the guide lists {name} without need");
        assert_eq!(row.noticed, noticed.unwrap_or(""), "when {name} is noticed");
        assert_eq!(without_spaces(row.declare), without_spaces(self.declarations.text));
        assert_eq!(row.remark.contains("`ask_all`"), has_asked_all, "the remark on {name}");
    }

    /// Returns true if the test has asked all shards.
    fn run_declared(&self, count: usize, test: Test<'_>) -> bool {
        eprintln!("shards: {count}, with all declarations");
        let list = (self.declarations.add)((self.list)(count));
        catga_testkit::run(7, async |host| {
            let app = self.start(host, list, true).await.unwrap_or_else(|error| panic!("{error}"));
            test(app.clone()).await;
            app.has_asked_all.get()
        })
    }

    /// Returns when the shards notice that a declaration is missing, in the words of the guide.
    fn run_undeclared(&self, test: Test<'_>) -> Option<&'static str> {
        eprintln!("shards: 4, with only keys and streams");
        let run = || {
            catga_testkit::run(7, async |host| {
                match self.start(host, (self.list)(4), false).await {
                    Ok(app) => {
                        test(app).await;
                        None
                    }
                    Err(error) => Some(error.to_string()),
                }
            })
        };
        match catch_unwind(AssertUnwindSafe(run)) {
            Ok(None) => None,
            Ok(Some(error)) => {
                let remedies =
                    [TO_DECLARE, "`.local::<…>()`", "an application that imports the shards"];
                assert!(remedies.iter().any(|remedy| error.contains(remedy)), "{error}");
                Some("at the start")
            }
            // The test has unwrapped the refusal.
            Err(panic)
                if panic.downcast_ref().is_some_and(|text: &String| text.contains(TO_DECLARE)) =>
            {
                Some("at its first use")
            }
            Err(panic) => resume_unwind(panic),
        }
    }

    async fn start(
        &self,
        host: Arc<VirtualHost>,
        list: Shards,
        is_declared: bool,
    ) -> Result<Rc<App>, StartError> {
        // Drop the lines of the previous run.
        printed("");
        host.set_wall(catga_testkit::time(START));
        let broker = MemoryBroker::new();
        let shards = TestShards::start(list.clone(), |number, calls| {
            let shard =
                Shard { number, list: list.clone(), calls, broker: broker.clone(), is_declared };
            (self.join)((self.builder)(&shard).host(host.clone()), &shard)
        });
        let shards = shards.await?;
        let (turn, has_asked_all) = (Cell::new(0), Cell::new(false));
        Ok(Rc::new(App { host, list, shards, broker, turn, has_asked_all }))
    }
}

/// Also without backticks, so that the code in a table can be compared with that of a test.
fn without_spaces(code: &str) -> String {
    code.replace([' ', '\n', '`'], "")
}

pub(crate) fn rows_of_guide() -> impl Iterator<Item = Row> {
    let (_, section) = GUIDE.split_once(HEADING_OF_LIST).expect("the guide has the list");
    let lines = section.lines().take_while(|line| !line.starts_with('#'));
    lines.filter(|line| line.starts_with("| [")).map(|line| {
        let cells: Vec<_> = line.split('|').map(str::trim).collect();
        let ["", page, declare, noticed, remark, ""] = cells[..] else { panic!("{line}") };
        let link = page.split(['(', ')']).nth(1).expect("a link");
        let program = link.strip_prefix("../").map_or(format!("guide/{link}"), str::to_owned);
        Row { program, declare, noticed, remark }
    })
}
