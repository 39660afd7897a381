//! A program with a thousand types of events.

mod notes;

notes::link_types!([digit digit digit] 0);

fn main() -> anyhow::Result<()> {
    notes::run()
}
