//! Fuzzes the parser of cron expressions, and the search for their occurrences.

use catga_fuzz::Choices;
use catga_vocabulary::Timestamp;

use super::cron::Cron;
use super::missed::last_between;

const FIELDS: [&str; 12] =
    ["*", "*", "*", "2", "*/3", "1-5", "1,4", "5#2", "2/2", "5-2", "6-3/2", "L-3"];
const ZONES: [&str; 4] = ["", "Europe/Berlin", "australia/lord_howe", "America/Santiago"];

#[test]
fn an_accepted_cron_expression_is_stable_and_moves_forward() {
    catga_fuzz::target!(1_000, 128, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let mut fields: Vec<_> =
            (0..5).map(|_| FIELDS[choices.below(FIELDS.len())].to_owned()).collect();
        fields.push(ZONES[choices.below(ZONES.len())].to_owned());
        if choices.flip() {
            fields[choices.below(6)] = choices.text(8);
        }
        let Ok(cron) = Cron::parse(&fields.join(" ")) else { return };
        assert_eq!(Cron::parse(&cron.text).map(|again| again.text).as_ref(), Ok(&cron.text));
        let now = Timestamp::from_millis(choices.number() % 4_000_000_000_000);
        let next = cron.after(now).expect("it recurs");
        assert!(next > now);
        assert_eq!(
            last_between(|time| cron.after(time), now, next, 2),
            [next],
            "{} after {now}",
            cron.text
        );
    });
}
