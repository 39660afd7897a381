use catga_fuzz::Choices;

use super::moment;

#[test]
fn a_time_needs_a_zone_and_reads_back() {
    catga_fuzz::target!(2_000, 16, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let date = *choices.one_of(&["2027-03-01", "9999-12-31", "0000-01-01", "19998y", "ü", ""]);
        let time = *choices.one_of(&[" 14:30", "T23:59:60.5", " 25:00", " 5m", ""]);
        let zone = *choices.one_of(&["Z", " UTC", " -25:59", " +", " Asia/Tokyo", " ago", ""]);
        if let Ok(read) = moment(&format!("{date}{time}{zone}")) {
            assert!(!zone.is_empty(), "{date}{time}");
            assert_eq!(moment(&read.to_string()), Ok(read));
        }
    });
}
