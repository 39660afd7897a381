//! A program with ten types of events.

mod notes;

notes::link_types!([digit] 0);

fn main() -> anyhow::Result<()> {
    notes::run()
}
