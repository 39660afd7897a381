//! The file of [`SagaTest::report_to`](super::SagaTest::report_to), which the dashboard's designer shows.

use std::path::PathBuf;
use std::{fs, io};

use catga_runtime::{Moment, SagaStatus};
use serde_json::{Value, json};

use super::faults::{InjectedFault, StepFault, describe};

/// The most runs in a report.
const RUNS_MAX: usize = 200;

/// The first runs that failed, and the first that passed.
pub(super) struct Report {
    path: PathBuf,
    failed: Vec<Value>,
    passed: Vec<Value>,
    total: usize,
    failures: usize,
}

impl Report {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, failed: Vec::new(), passed: Vec::new(), total: 0, failures: 0 }
    }

    pub(super) fn add(
        &mut self,
        faults: &[InjectedFault],
        failure: Option<&str>,
        status: Option<&SagaStatus>,
    ) {
        self.total += 1;
        self.failures += usize::from(failure.is_some());
        let runs = if failure.is_some() { &mut self.failed } else { &mut self.passed };
        if runs.len() < RUNS_MAX {
            runs.push(json!({
                "description": describe(faults),
                "faults": faults.iter().map(fault_json).collect::<Vec<_>>(),
                "failure": failure,
                "status": status,
            }));
        }
    }

    /// Writes the file, and returns a sentence about it for the message of a failed test.
    pub(super) fn write(self, command: &str) -> Result<String, String> {
        let Self { path, failed, passed, total, failures } = self;
        let runs: Vec<_> = failed.into_iter().chain(passed).take(RUNS_MAX).collect();
        let report = json!({
            "format": "catga-faults",
            "version": 1,
            "command": command,
            "total": total,
            "failed": failures,
            "runs": runs,
        });
        let write = || -> io::Result<()> {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::write(&path, report.to_string())
        };
        let shown = std::path::absolute(&path).unwrap_or_else(|_| path.clone());
        match write() {
            Ok(()) => Ok(format!("{failures} of {total} runs fail; see {}", shown.display())),
            Err(error) => Err(format!("cannot write the report {}: {error}", shown.display())),
        }
    }
}

fn fault_json(fault: &InjectedFault) -> Value {
    let (kind, step, effect) = match fault {
        InjectedFault::Step(step, fault) => (kind_of(fault), Some(step), None),
        InjectedFault::Crash(Moment::BeforeEffect, at) => {
            ("crashBefore", at.step.as_ref(), Some(at.number))
        }
        InjectedFault::Crash(Moment::AfterEffect, at) => {
            ("crashAfter", at.step.as_ref(), Some(at.number))
        }
        InjectedFault::CancelAfter(at) => ("cancelAfter", at.step.as_ref(), Some(at.number)),
        InjectedFault::CancelAtFirstWait => ("cancelAtFirstWait", None, None),
    };
    let code = match fault {
        InjectedFault::Step(_, StepFault::Rejected(code, _)) => Some(*code),
        _ => None,
    };
    json!({
        "kind": kind,
        "step": step.map(|step| &step.label),
        "occurrence": step.map_or(0, |step| step.occurrence),
        "isCompensation": step.is_some_and(|step| step.is_compensation),
        "code": code,
        "effect": effect,
    })
}

fn kind_of(fault: &StepFault) -> &'static str {
    match fault {
        StepFault::Rejected(..) => "rejected",
        StepFault::FailsBriefly => "failsBriefly",
        StepFault::Repeated => "repeated",
        StepFault::GivenUp => "givenUp",
        StepFault::AnswerLost => "answerLost",
        StepFault::Late => "late",
        StepFault::Cancelled => "cancelled",
    }
}
