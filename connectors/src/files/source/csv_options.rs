//! Options for files that people and spreadsheets save in different forms.

use crate::files::{Csv, FileSource, JsonLines};

impl<T> FileSource<Csv<T>> {
    /// Sets the character between fields, such as a tab. By default, the header of each file decides.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// let path = folder.path().join("prices.csv");
    /// std::fs::write(&path, "name:cents\ntea:250\n")?;
    /// let prices = FileSource::csv::<(String, u32)>(&path).delimiter(b':');
    /// let output = testing::run(1, |env| env.source("prices", prices))?;
    /// assert_eq!(output.values(), [("tea".to_owned(), 250)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn delimiter(mut self, delimiter: u8) -> Self {
        self.format = self.format.delimiter(delimiter);
        self
    }

    /// Sets the character before a quote inside quotes. Spark writes a backslash by default.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// let path = folder.path().join("books.csv");
    /// std::fs::write(&path, "id,title\n7,\"the \\\"new\\\" one\"\n")?;
    /// let books = FileSource::csv::<(u32, String)>(&path).escape(b'\\');
    /// let output = testing::run(1, |env| env.source("books", books))?;
    /// assert_eq!(output.values(), [(7, r#"the "new" one"#.to_owned())]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn escape(mut self, escape: u8) -> Self {
        self.format = self.format.escape(escape);
        self
    }

    /// Skips lines above the header, such as a title. Blank lines and the `sep=;` of Excel are skipped in any case.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// let path = folder.path().join("report.csv");
    /// std::fs::write(&path, "Sales in March\n\nname,cents\ntea,250\n")?;
    /// let sales = FileSource::csv::<(String, u32)>(&path).skip_lines(1);
    /// let output = testing::run(1, |env| env.source("sales", sales))?;
    /// assert_eq!(output.values(), [("tea".to_owned(), 250)]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn skip_lines(mut self, lines: u64) -> Self {
        self.format = self.format.skip_lines(lines);
        self
    }

    /// Sets the time zone of times without one: a name such as `Europe/Berlin`, or an offset such as `+01:00`. Fields
    /// whose type needs no zone are read as they are.
    ///
    /// When the clocks go back, an hour exists twice: its times are read as those of the first one. When they go forward,
    /// they skip an hour: its times are read with the offset before the change.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// let path = folder.path().join("calls.csv");
    /// std::fs::write(&path, "caller,at\nAnn,2024-03-05 12:00:00\nBob,2024-07-05 12:00:00\n")?;
    /// let calls = FileSource::csv::<(String, jiff::Timestamp)>(&path).time_zone("Europe/Berlin");
    /// let output = testing::run(1, |env| env.source("calls", calls))?;
    /// let times = output.values().into_iter().map(|(_, at)| at.to_string());
    /// assert!(times.eq(["2024-03-05T11:00:00Z", "2024-07-05T10:00:00Z"]), "summer time");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn time_zone(mut self, zone: &str) -> Self {
        self.format = self.format.time_zone(zone);
        self
    }

    /// Reads the first line as a row if `has_header` is `false`. The columns are then the fields of the type, in their order,
    /// and only `sep=;` or `.delimiter(..)` changes the separator.
    ///
    /// ```
    /// let prices = tidegate::prelude::FileSource::csv::<(String, Option<f64>)>("prices.csv").header(false);
    /// ```
    pub fn header(mut self, has_header: bool) -> Self {
        self.format = self.format.header(has_header);
        self
    }

    /// Lets each file decide: its first line is a header if it names most of these columns. For SQL.
    #[doc(hidden)]
    pub fn header_if_named(mut self, columns: &'static [&'static str]) -> Self {
        self.format = self.format.header_if_named(columns);
        self
    }

    /// Reads quotes as ordinary characters if `has_quoting` is `false`, as many files with tabs need it.
    ///
    /// ```
    /// let prices = tidegate::prelude::FileSource::csv::<(String, Option<f64>)>("prices.csv").quoting(false);
    /// ```
    pub fn quoting(mut self, has_quoting: bool) -> Self {
        self.format = self.format.quoting(has_quoting);
        self
    }

    /// Adds a text that is `None` for an `Option`, such as `NULL`, `NA` or `\N`. In quotes, it stays text for a `String`.
    ///
    /// ```
    /// let prices = tidegate::prelude::FileSource::csv::<(String, Option<f64>)>("prices.csv").null_text("NA");
    /// ```
    pub fn null_text(mut self, text: &str) -> Self {
        self.format = self.format.null_text(text);
        self
    }

    /// Reads `2,5` as 2.5 if `has_decimal_comma` is `true`. A decimal point is an error then.
    ///
    /// ```
    /// let prices = tidegate::prelude::FileSource::csv::<(String, Option<f64>)>("prices.csv").decimal_comma(true);
    /// ```
    pub fn decimal_comma(mut self, has_decimal_comma: bool) -> Self {
        self.format = self.format.decimal_comma(has_decimal_comma);
        self
    }

    /// Sets the character that may separate groups of three digits, as in `1,234.5`.
    ///
    /// ```
    /// let prices = tidegate::prelude::FileSource::csv::<(String, Option<f64>)>("prices.csv").thousands_separator(',');
    /// ```
    pub fn thousands_separator(mut self, separator: char) -> Self {
        self.format = self.format.thousands_separator(separator);
        self
    }

    /// Adds a form of dates, with the codes of `strftime`: `%d.%m.%Y`, or `%m/%d/%Y %I:%M %p`. The first one that fits a
    /// value counts. Fields of the type `String` keep their text.
    ///
    /// ```
    /// let days = tidegate::prelude::FileSource::csv::<(String, jiff::civil::Date)>("days").date_format("%d.%m.%Y");
    /// ```
    pub fn date_format(mut self, format: &str) -> Self {
        self.format = self.format.date_format(format);
        self
    }
}

impl<T> FileSource<JsonLines<T>> {
    /// Sets the time zone of times without one, as [`Csv::time_zone`] does.
    ///
    /// ```
    /// use tidegate::{prelude::*, testing};
    ///
    /// let folder = testing::TempDir::new()?;
    /// let path = folder.path().join("calls.jsonl");
    /// std::fs::write(&path, "[\"Ann\", \"2024-07-05 12:00:00\"]\n")?;
    /// let calls = FileSource::json_lines::<(String, jiff::Timestamp)>(&path).time_zone("Europe/Berlin");
    /// let output = testing::run(1, |env| env.source("calls", calls))?;
    /// assert_eq!(output.values()[0].1.to_string(), "2024-07-05T10:00:00Z");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn time_zone(mut self, zone: &str) -> Self {
        self.format = self.format.time_zone(zone);
        self
    }

    /// Adds a form of dates, with the codes of `strftime`: `%d.%m.%Y`, or `%m/%d/%Y %I:%M %p`. The first one that fits a
    /// value counts. Fields of the type `String` keep their text.
    ///
    /// ```
    /// let days = tidegate::prelude::FileSource::json_lines::<(String, jiff::civil::Date)>("days").date_format("%d.%m.%Y");
    /// ```
    pub fn date_format(mut self, format: &str) -> Self {
        self.format = self.format.date_format(format);
        self
    }
}
