//! Each failpoint of the log makes a test fail, for the expected reason.

use std::panic::catch_unwind;

use catga_journal::failpoints::{Failpoint, activate};
use catga_vocabulary::panic_message;

use crate::{appends, elections, lost_records, starts};

/// The test that detects `failpoint`, and a part of its message.
fn detector(failpoint: Failpoint) -> (fn(), &'static str) {
    use Failpoint::*;
    let foreign_record = appends::entries_behind_a_foreign_record_count_once_after_one_failed_write;
    match failpoint {
        ChainOverVoidRecords => (foreign_record, "the entries of node 0"),
        WriteOnAfterMismatch => (foreign_record, "the writes that failed"),
        ClaimOutlivesProcess => (elections::restarted_leader_claims_a_new_term, "lead in one term"),
        ResumeAtEarlierPlace => {
            (starts::applier_with_a_state_gets_only_the_later_entries, "the entries of node 0")
        }
        LastRecordCompared => (
            lost_records::node_stops_if_an_earlier_record_differs_though_the_last_is_the_same,
            "goes on with lost records",
        ),
        ClaimWithoutAsking => (
            lost_records::no_node_claims_while_a_peer_has_records_that_the_tape_lacks,
            "has claimed",
        ),
        EarlyDeliveryUncompared => (
            lost_records::leader_stops_if_it_reads_another_record_than_was_acknowledged,
            "goes on with lost records",
        ),
        PartsJoinedAcrossRewrite => (
            appends::entry_that_is_interrupted_between_its_parts_is_written_again_whole,
            "has another entry",
        ),
        RejectionByLostClaim => (
            lost_records::deposed_leader_is_in_doubt_since_the_store_may_lose_the_claim,
            "a refused entry counts",
        ),
        BirthOnlyOnTape => {
            (starts::new_node_fetches_the_state_below_a_cut_from_a_peer, "genesis record")
        }
        other => panic!("no test detects {}", other.name()),
    }
}

#[test]
fn each_failpoint_is_detected() {
    for failpoint in Failpoint::OF_TAPE {
        let (test, expected) = detector(failpoint);
        activate(Some(failpoint));
        let result = catch_unwind(test);
        activate(None);
        let message = result.map_or_else(|panic| panic_message(&*panic), |()| "passed".into());
        assert!(message.contains(expected), "{}: {message}", failpoint.name());
    }
}
