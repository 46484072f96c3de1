//! Joins texts in the format of Prometheus, in which all series of a name follow one description.

use std::collections::BTreeMap;
use std::fmt::Write;

/// The series of several processes, by the name of their family.
#[derive(Default)]
pub(super) struct Families<'a>(BTreeMap<&'a str, Family<'a>>);

#[derive(Default)]
struct Family<'a> {
    /// The lines of the first process that has the family.
    comments: Vec<&'a str>,
    series: String,
}

impl<'a> Families<'a> {
    /// Adds a text. Each of its series gets the label.
    pub fn add(&mut self, text: &'a str, label: &str) {
        let mut name = "";
        for line in text.lines().filter(|line| !line.is_empty()) {
            if let Some(comment) = line.strip_prefix("# ") {
                name = comment.split(' ').nth(1).unwrap_or_default();
                let family = self.0.entry(name).or_default();
                // A second process describes the family in the same words.
                if family.series.is_empty() {
                    family.comments.push(line);
                }
                continue;
            }

            let series = &mut self.0.entry(name).or_default().series;
            match (line.split_once('{'), line.split_once(' ')) {
                _ if label.is_empty() => series.push_str(line),
                // A brace after the first space belongs to no label.
                (Some((metric, rest)), _) if !metric.contains(' ') => {
                    let _ = write!(series, "{metric}{{{label},{rest}");
                }
                (_, Some((metric, value))) => {
                    let _ = write!(series, "{metric}{{{label}}} {value}");
                }
                (_, None) => continue,
            }
            series.push('\n');
        }
    }

    pub fn render(&self) -> String {
        let mut text = String::new();
        for family in self.0.values().filter(|family| !family.series.is_empty()) {
            for comment in &family.comments {
                text.push_str(comment);
                text.push('\n');
            }
            text.push_str(&family.series);
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_family_is_described_once_and_has_the_series_of_all() {
        let first =
            "# HELP a_total Events.\n# TYPE a_total counter\na_total{job=\"{x}\"} 1\na_total 2\n";
        let second = "# HELP a_total Events.\n# TYPE a_total counter\na_total{job=\"y\"} 3\n# HELP b B.\n# TYPE b gauge\nb 4\n";
        let mut families = Families::default();
        families.add(first, "job_id=\"1\"");
        families.add(second, "job_id=\"2\"");
        families.add("# HELP b B.\n# TYPE b gauge\nb 5\n", "");
        let expected = "# HELP a_total Events.\n# TYPE a_total counter\n\
            a_total{job_id=\"1\",job=\"{x}\"} 1\na_total{job_id=\"1\"} 2\na_total{job_id=\"2\",job=\"y\"} 3\n\
            # HELP b B.\n# TYPE b gauge\nb{job_id=\"2\"} 4\nb 5\n";
        assert_eq!(families.render(), expected);
    }
}
