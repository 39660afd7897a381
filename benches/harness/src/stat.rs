use std::fs;

use anyhow::{Context, Result};

/// `USER_HZ` of Linux.
const TICKS_PER_SECOND: f64 = 100.0;

/// What proc_pid_stat(5) tells about a process.
#[derive(Clone, Copy, Debug)]
pub struct Stat {
    pub parent: u32,
    /// The processor time of its threads.
    pub seconds: f64,
    /// The processor time of its descendants that have ended.
    pub children_seconds: f64,
}

impl Stat {
    pub fn of(process: u32) -> Result<Self> {
        let path = format!("/proc/{process}/stat");
        let text =
            fs::read_to_string(&path).with_context(|| format!("cannot read {path} of Linux"))?;
        // The second field is a name, which may have blanks.
        let (_, from_third) =
            text.rsplit_once(')').with_context(|| format!("{path} has no name"))?;
        let field = |number: usize| {
            let field = from_third.split_whitespace().nth(number - 3);
            field
                .and_then(|it| it.parse::<u32>().ok())
                .with_context(|| format!("cannot parse {path}"))
        };
        let seconds = |ticks: u32| f64::from(ticks) / TICKS_PER_SECOND;
        Ok(Self {
            parent: field(4)?,
            seconds: seconds(field(14)? + field(15)?),
            children_seconds: seconds(field(16)? + field(17)?),
        })
    }
}
