//! Fuzzes the splitting of a page into parts, and the check that the parts fit together.

use catga_fuzz::Choices;
use catga_vocabulary::MessageId;

use super::page::{CopiedEffect, CopiedEvent, PART_BYTES, Page, SourcePlace};

#[test]
fn a_page_arrives_whole_in_its_parts_or_not_at_all() {
    catga_fuzz::target!(200, 128, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let size = if choices.below(16) == 1 { PART_BYTES * 2 } else { choices.below(100) };
        let event = CopiedEvent {
            name: choices.text(9),
            payload: vec![7; size].into(),
            ..Default::default()
        };
        let effects = vec![CopiedEffect { events: vec![event], ..Default::default() }];
        let upto = SourcePlace::new(choices.number(), MessageId::default());
        let page = Page { effects, upto, has_passed_events: false };

        let is_changed = choices.flip();
        let mut got = Vec::new();
        let read = loop {
            let mut part = page.part(got.len() as u64).to_vec();
            if is_changed && got.is_empty() {
                choices.change(&mut part);
            }
            if let Some(read) = Page::add_part(&mut got, part.into()).transpose() {
                break read;
            }
        };

        // Only a changed part may fail the read, and no change may yield a different page.
        assert!(read.map_or(is_changed, |read| read == page));
    });
}
