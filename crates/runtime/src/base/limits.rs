//! Checks the limits that a program has set.

use catga_config::{LimitSettings, Limits, Settings, with_origins};

use crate::StartFault;

/// Adds a fault for each invalid limit.
pub(crate) fn check_limits(limits: &Limits, faults: &mut Vec<StartFault>) {
    for option in LimitSettings::invalid_zeros(limits) {
        let why = "it must be above zero".to_owned();
        faults.push(StartFault::BadOption { option, value: "0".to_owned(), why });
    }
    // Dead letters and parked events must fit into one record.
    let repair = "retry or discard dead letters before there are more";
    // An entry contains an answer with its events, and a log accepts entries of 16 MiB.
    let elsewhere = "store larger data elsewhere";
    for (option, limit, most, advice) in [
        ("limits.in_flight", limits.in_flight, 1 << 24, "a node reaches its capacity long before"),
        ("limits.dead_letters", limits.dead_letters, 1024, repair),
        ("limits.parked", limits.parked, 65_536, repair),
        ("limits.command_bytes", limits.command_bytes, 4 << 20, elsewhere),
        ("limits.answer_bytes", limits.answer_bytes, 4 << 20, elsewhere),
    ] {
        if limit > most {
            let why = format!("it must be at most {most}; {advice}");
            faults.push(StartFault::BadOption { option, value: limit.to_string(), why });
        }
    }
}

/// Adds the line or variable that has set it to the fault of each limit.
pub(crate) fn add_origins(settings: &Settings, faults: &mut [StartFault]) {
    for fault in faults {
        if let StartFault::BadOption { option, value, .. } = fault {
            let mut limits = settings.limits.all();
            limits.retain(|limit| limit.path() == *option);
            *value = with_origins(&value, &limits);
        }
    }
}
