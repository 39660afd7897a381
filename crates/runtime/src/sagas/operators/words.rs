//! Tells the journal by which words the events of sagas can be found.
//!
//! The journal keeps hashes of these words in its summaries. A search for `1014` among a million sagas then reads only
//! the few blocks of the history that have this word.
//!
//! This file must give the words of everything that [`SagaFilter::match_in`](super::filter::SagaFilter::match_in)
//! searches. More words need another extension of the summaries, since the existing files lack them.

use catga_engine::{Effect, Metadata};
use catga_journal::Search;
use catga_vocabulary::NewEvent;

use super::filter::EVENTS_WITH_TEXT;
use super::status::outcome_of;
use crate::base::payload_json::searched_json;
use crate::base::search_text::words::{AddWord, add_words_of_json, add_words_of_text};
use crate::command::stored::decode;
use crate::sagas::records::event::{SagaChange, SagaEvent};

/// Adds the words of the events of sagas in `effect`. The function is a [`catga_journal::WordsOf`].
pub(in crate::sagas) fn add_words_of_effect(effect: &Effect, add: AddWord<'_>) {
    for event in &effect.events {
        if EVENTS_WITH_TEXT.contains(&&*event.name) {
            add_words_of_event(event, &effect.metadata, add);
        }
    }
}

fn add_words_of_event(event: &NewEvent, metadata: &Metadata, add: AddWord<'_>) {
    let Ok(SagaEvent { change: Some(change), .. }) = decode(&event.stream, &event.payload) else {
        // The event is of an unknown kind. A release that knows it must find it with the same summaries.
        add(Search::ANY_WORD);
        return;
    };
    match change {
        SagaChange::Began(run) => {
            add_words_of_payload(&run.input.payload, add);
            add_words_of_origin(event, metadata, add);
        }
        SagaChange::Planned(plan) => {
            add_words_of_text(&plan.target, add);
            add_words_of_payload(&plan.input, add);
            if let Some(compensation) = &plan.compensation {
                add_words_of_payload(&compensation.payload, add);
            }
        }
        SagaChange::Completed(result) | SagaChange::Answered(result) => {
            if outcome_of(&result) != "fault" {
                add_words_of_payload(&result.payload, add);
            }
        }
        _ => add_words_of_origin(event, metadata, add),
    }
}

fn add_words_of_payload(payload: &[u8], add: AddWord<'_>) {
    // Without a format, a payload of one digit gets the words of both its readings.
    add_words_of_json(&searched_json(None, payload), add);
}

fn add_words_of_origin(event: &NewEvent, metadata: &Metadata, add: AddWord<'_>) {
    add_words_of_text(event.stream.as_str(), add);
    for id in [&metadata.principal, &metadata.tenant, &metadata.correlation].into_iter().flatten() {
        add_words_of_text(id, add);
    }
    if let Some(trace) = metadata.trace {
        add_words_of_text(&trace.to_traceparent(), add);
    }
}
