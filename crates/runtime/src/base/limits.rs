//! Validates the [`Limits`] of a node before it starts, and says where an invalid limit was set.

use catga_config::{LimitSettings, Limits, Settings, with_origins};

use crate::StartFault;

/// Adds a fault to `faults` for each limit that is too high, or is zero and must not be.
pub(crate) fn check_limits(limits: &Limits, faults: &mut Vec<StartFault>) {
    for option in LimitSettings::invalid_zeros(limits) {
        let why = "it must be above zero".to_owned();
        faults.push(StartFault::BadOption { option, value: "0".to_owned(), why });
    }

    let mut check_maximum = |option: &'static str, limit: usize, most: usize, advice: &str| {
        if limit > most {
            let why = format!("it must be at most {most}; {advice}");
            faults.push(StartFault::BadOption { option, value: limit.to_string(), why });
        }
    };

    let advice = "a node reaches its capacity long before";
    check_maximum("limits.in_flight", limits.in_flight, 1 << 24, advice);

    // A subscriber's dead letters, and the events that are parked behind them, must fit into one record.
    let advice = "retry or discard dead letters before there are more";
    check_maximum("limits.dead_letters", limits.dead_letters, 1024, advice);
    check_maximum("limits.parked", limits.parked, 65_536, advice);

    // One log entry contains an answer together with its events, and a log accepts entries of up to 16 MiB.
    let advice = "store larger data elsewhere";
    check_maximum("limits.command_bytes", limits.command_bytes, 4 << 20, advice);
    check_maximum("limits.answer_bytes", limits.answer_bytes, 4 << 20, advice);
}

/// Extends each fault about a limit with the origin of the bad value: a line of the settings file, or an environment
/// variable.
pub(crate) fn add_origins(settings: &Settings, faults: &mut [StartFault]) {
    for fault in faults {
        if let StartFault::BadOption { option, value, .. } = fault {
            let mut limits = settings.limits.all();
            limits.retain(|limit| limit.path() == *option);
            *value = with_origins(&value, &limits);
        }
    }
}
