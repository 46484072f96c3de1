//! The constructors and options of [`FileSink`] for each encoding.

use super::FileSink;
use crate::format::text::{CsvOut, JsonLinesOut, LinesOut};
use std::fmt::Display;
use std::io::{self, Write};
use std::path::PathBuf;

impl FileSink<CsvOut> {
    /// Creates a sink that writes rows of comma-separated values. Each file begins with a header.
    ///
    /// [`CsvOut`] describes how nested records become columns.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("output");
    /// # let env = StreamEnv::with_parallelism(1);
    /// #[derive(Clone, serde::Serialize)]
    /// struct Port { name: &'static str, berths: u32 }
    ///
    /// let ports = Values::new([Port { name: "Kiel", berths: 16 }]);
    /// env.source("ports", ports).sink("file", FileSink::csv(&path).single_file());
    /// env.execute("ports")?;
    /// assert_eq!(std::fs::read_to_string(path)?, "name,berths\nKiel,16\n");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn csv(path: impl Into<PathBuf>) -> Self {
        FileSink::with_encoding(CsvOut::default(), path)
    }

    /// Writes no headers if `header` is `false`. By default, each file begins with one.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("output");
    /// # let env = StreamEnv::with_parallelism(1);
    /// #[derive(Clone, serde::Serialize)]
    /// struct Vote { party: &'static str }
    ///
    /// let sink = FileSink::csv(&path).header(false).single_file();
    /// env.source("votes", Values::new([Vote { party: "red" }])).sink("file", sink);
    /// env.execute("votes")?;
    /// assert_eq!(std::fs::read_to_string(path)?, "red\n");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn header(mut self, header: bool) -> Self {
        self.encode = self.encode.header(header);
        self
    }

    /// Sets the character between values. The default is a comma.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("output");
    /// # let env = StreamEnv::with_parallelism(1);
    /// let sink = FileSink::csv(&path).delimiter(b';').single_file();
    /// env.source("rates", Values::new([("EUR", "1,08")])).sink("file", sink);
    /// env.execute("rates")?;
    /// assert_eq!(std::fs::read_to_string(path)?, "EUR;1,08\n");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn delimiter(mut self, delimiter: u8) -> Self {
        self.encode = self.encode.delimiter(delimiter);
        self
    }

    /// Keeps text from becoming a formula in a spreadsheet; see [`CsvOut::escape_formulas`].
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("output");
    /// # let env = StreamEnv::with_parallelism(1);
    /// let sink = FileSink::csv(&path).escape_formulas(true).single_file();
    /// env.source("comments", Values::new([(7, "=SUM(A1,A2)")])).sink("file", sink);
    /// env.execute("comments")?;
    /// assert_eq!(std::fs::read_to_string(path)?, "7,\"'=SUM(A1,A2)\"\n");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn escape_formulas(mut self, escapes: bool) -> Self {
        self.encode = self.encode.escape_formulas(escapes);
        self
    }

    /// Puts quotes around the values that a reader would take for comments.
    #[doc(hidden)]
    pub fn quote_comments(mut self, quotes: bool) -> Self {
        self.encode.comment = quotes.then_some(b'#');
        self
    }
}

#[cfg(feature = "avro")]
impl<T> FileSink<crate::format::avro::AvroFileOut<T>> {
    /// Starts without a check of the type against the schema. Use it if `Serialize` and `Deserialize` of the type differ.
    pub fn skip_type_check(mut self) -> Self {
        self.encode = self.encode.skip_type_check();
        self
    }
}

impl FileSink<JsonLinesOut> {
    /// Creates a sink that writes one JSON value per line.
    ///
    /// A record with NaN or Infinity fails the job, unless [`FileSink::non_finite_as_null`] allows it.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("output");
    /// # let env = StreamEnv::with_parallelism(1);
    /// let visits = Values::new([("ann", Some(3)), ("bob", None)]);
    /// env.source("visits", visits).sink("file", FileSink::json_lines(&path).single_file());
    /// env.execute("visits")?;
    /// assert_eq!(std::fs::read_to_string(path)?, "[\"ann\",3]\n[\"bob\",null]\n");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn json_lines(path: impl Into<PathBuf>) -> Self {
        FileSink::with_encoding(JsonLinesOut::default(), path)
    }

    /// Writes NaN and Infinity, which JSON doesn't have, as `null` if `allow` is `true`. By default, they fail the job.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("output");
    /// # let env = StreamEnv::with_parallelism(1);
    /// let sink = FileSink::json_lines(&path).non_finite_as_null(true).single_file();
    /// env.source("ratios", Values::new([0.5, 1.0 / 0.0])).sink("file", sink);
    /// env.execute("ratios")?;
    /// assert_eq!(std::fs::read_to_string(path)?, "0.5\nnull\n");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn non_finite_as_null(mut self, allow: bool) -> Self {
        self.encode = self.encode.non_finite_as_null(allow);
        self
    }
}

/// The function with which [`FileSink::lines`] writes a record.
pub type WriteLine<T> = fn(&T, &mut dyn Write) -> io::Result<()>;

impl<T: Display + 'static> FileSink<LinesOut<T, WriteLine<T>>> {
    /// Creates a sink that writes each record as a line, formatted with `{}`.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("output");
    /// # let env = StreamEnv::with_parallelism(1);
    /// let sink = FileSink::lines(&path).single_file();
    /// env.source("numbers", Values::new([1, 2, 3])).map(|n| format!("{n} sheep")).sink("file", sink);
    /// env.execute("sheep")?;
    /// assert_eq!(std::fs::read_to_string(path)?, "1 sheep\n2 sheep\n3 sheep\n");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn lines(path: impl Into<PathBuf>) -> Self {
        FileSink::with_encoding(LinesOut::new(|value, out| write!(out, "{value}")), path)
    }
}

impl<T: 'static, F> FileSink<LinesOut<T, F>>
where
    F: Fn(&T, &mut dyn Write) -> io::Result<()> + Clone + Send + Sync + 'static,
{
    /// Creates a sink that writes each record as a line with `write`, which must not write the newline.
    ///
    /// ```
    /// use tidegate::prelude::*;
    ///
    /// let folder = tidegate::testing::TempDir::new()?;
    /// let path = folder.path().join("output");
    /// # let env = StreamEnv::with_parallelism(1);
    /// let sink = FileSink::lines_with(&path, |(name, score): &(&str, u32), out| write!(out, "{name}: {score}"));
    /// env.source("scores", Values::new([("ann", 7)])).sink("file", sink.single_file());
    /// env.execute("scores")?;
    /// assert_eq!(std::fs::read_to_string(path)?, "ann: 7\n");
    /// # Ok::<(), Error>(())
    /// ```
    pub fn lines_with(path: impl Into<PathBuf>, write: F) -> Self {
        FileSink::with_encoding(LinesOut::new(write), path)
    }
}
