//! Tables for a terminal: columns are as wide as their cells, and numbers are aligned to the right.

/// Returns a line for each name and value, with the values below each other. Names without a value are left out.
pub(crate) fn lines(all: &[(&str, Vec<String>)]) -> String {
    let mut text = String::new();
    for (name, values) in all {
        let shown = values.iter().filter(|value| !value.is_empty());
        for (index, value) in shown.enumerate() {
            let name = if index == 0 { name } else { "" };
            text.push_str(&format!("{name:<15}{}\n", value.replace(char::is_control, "?")));
        }
    }
    text
}

/// Returns a share between 0 and 1 in percent.
pub(crate) fn percent(share: f64) -> String {
    format!("{:.0} %", 100.0 * share)
}

/// Returns a duration in seconds, or in its two largest units up to hours. A negative one counts as zero.
pub(crate) fn duration_text(ms: i64) -> String {
    let seconds = ms.max(0) / 1000;
    match seconds {
        0..60 => format!("{seconds} s"),
        60..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
        _ => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
    }
}

/// Returns the first characters of a job's id, which commands accept, too.
pub(crate) fn short_id(id: &str) -> String {
    id.chars().take(8).collect()
}

/// Rows of text under a heading.
pub struct Table {
    rows: Vec<Vec<String>>,
    /// `true` for columns that are aligned to the right.
    right: Vec<bool>,
}

impl Table {
    /// Creates a table with these headings. Columns whose heading starts with '>' are aligned to the right.
    pub(crate) fn new(headings: &[&str]) -> Self {
        let right = headings.iter().map(|heading| heading.starts_with('>')).collect();
        let names = headings.iter().map(|heading| heading.trim_start_matches('>').to_owned());
        Table { rows: vec![names.collect()], right }
    }

    /// Adds a row.
    pub(crate) fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        // Names from users may contain line breaks, which would break the table.
        self.rows.push(cells.into_iter().map(|cell| cell.replace(char::is_control, "?")).collect());
    }

    /// Returns `true` if there is no row.
    pub(crate) fn is_empty(&self) -> bool {
        self.rows.len() == 1
    }

    /// Returns the lines, with two spaces between columns.
    pub(crate) fn render(&self) -> String {
        let widths: Vec<usize> = (0..self.right.len())
            .map(|column| {
                let cells = self.rows.iter().filter_map(|row| row.get(column));
                cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
            })
            .collect();

        let mut text = String::new();
        for row in &self.rows {
            let mut line = String::new();
            for ((cell, width), right) in row.iter().zip(&widths).zip(&self.right) {
                let padding = " ".repeat(width - cell.chars().count());
                let (before, after) =
                    if *right { (padding.as_str(), "") } else { ("", padding.as_str()) };
                line.push_str(&format!("{before}{cell}{after}  "));
            }
            text.push_str(line.trim_end());
            text.push('\n');
        }
        text
    }
}

/// Returns a number of bytes in a readable unit, with one decimal from 1000 on.
pub(crate) fn bytes(count: u64) -> String {
    const UNITS: [&str; 5] = ["KiB", "MiB", "GiB", "TiB", "PiB"];
    let mut value = count as f64;
    let mut unit = "B";
    for next in UNITS {
        if value < 1000.0 {
            break;
        }
        value /= 1024.0;
        unit = next;
    }

    match unit {
        "B" => format!("{count} B"),
        unit => format!("{value:.1} {unit}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_cells() {
        let mut table = Table::new(&["name", ">bytes"]);
        table.row(["a".to_owned(), "7".to_owned()]);
        table.row(["longest\n".to_owned(), "1234567".to_owned()]);
        let expected = "name        bytes\na               7\nlongest?  1234567\n";
        assert_eq!(table.render(), expected);
    }

    #[test]
    fn bytes_are_short() {
        assert_eq!(bytes(999), "999 B");
        assert_eq!(bytes(1024), "1.0 KiB");
        assert_eq!(bytes(3 << 30), "3.0 GiB");
    }
}
