//! A folder that keeps the dead letters of operators, until they are marked for a retry.
//!
//! | in the folder | what it is |
//! |---|---|
//! | `part-*` | letters of the current run, one JSON object per line |
//! | `earlier/N/part-*` | letters of earlier runs that started without a checkpoint |
//! | `marks/N.jsonl` | letters that `tidegate dead-letters retry` has marked |
//! | `marks/N.taken` | marked letters that an operator has taken |
//! | `marks/N.refused` | the marked letters in `N` that could not be read back, with the reason |

mod marks;
mod returned;
mod sink;
mod stored;
mod waiting;

pub use marks::{Marks, State};
pub use stored::{StoredLetter, StoredLetters};

#[doc(hidden)]
pub use self::returned::Returned;
use self::sink::LetterSink;
use self::waiting::WaitingLetters;
use super::source::plan::path_parameter;
use std::path::PathBuf;
use std::sync::Arc;
use tidegate_engine::api::{Chained, DataStream, Upstream};
use tidegate_engine::channel::Record;
use tidegate_engine::location::without_file_scheme;
use tidegate_engine::operators::DeadLetter;
use tidegate_engine::side::SideOutput;

/// The subfolder with marked letters.
const MARKS: &str = "marks";
/// The subfolder with the letters of earlier runs.
const EARLIER: &str = "earlier";

/// Keeps the dead letters of a part of a stream in a folder, and gives marked ones back to it.
///
/// Each letter is there once, after a checkpoint covers it, as with [`FileSink`](crate::FileSink). The command
/// `tidegate dead-letters` works on the folder: `list` and `show` print letters, and `retry` marks some of them. The
/// operators process marked letters again, with their event time: within a second while the job runs, otherwise after
/// its next start. If the letters can't be written, the stream waits or the job fails; none is dropped.
///
/// A job that starts without a checkpoint moves the letters of earlier runs to the folder `earlier`, and takes those
/// that were marked since. It may read their records from its source as well.
///
/// ```
/// use tidegate::{connectors::DeadLetterFolder, prelude::*};
///
/// let temporary = tidegate::testing::TempDir::new()?;
/// # let path = temporary.path().join("letters");
/// let letters = DeadLetterFolder::new(&path);
/// let env = StreamEnv::with_parallelism(1);
/// # let people = temporary.path().join("people");
/// std::fs::write(&people, "4\n0\n5\n")?;
/// let people = env.source("people", FileSource::json_lines::<u32>(people));
/// letters
///     .wrap(people, |people, dead| people.map_or_dead_letter(dead, |n| Ok::<_, String>(100 / n)))
///     .sink("shares", Collect::new());
/// env.execute("shares")?;
/// let letter = std::fs::read_to_string(path.join("part-0-0"))?;
/// assert!(letter.contains(r#""record":0"#) && letter.contains("people:2"), "{letter}");
/// # Ok::<(), Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct DeadLetterFolder {
    path: PathBuf,
    /// `true` if the path leads to the same files in all regions.
    is_in_all_regions: bool,
}

impl DeadLetterFolder {
    /// Uses the folder at `path`, which the job creates. Only one [`wrap`](Self::wrap) may use it.
    ///
    /// ```
    /// use tidegate::connectors::DeadLetterFolder;
    ///
    /// let letters = DeadLetterFolder::new("letters");
    /// ```
    pub fn new(path: impl Into<PathBuf>) -> Self {
        DeadLetterFolder { path: without_file_scheme(path), is_in_all_regions: false }
    }

    /// Promises that the path leads to the same files in all regions of a cluster. Otherwise the job stays in its region.
    ///
    /// ```
    /// use tidegate::connectors::DeadLetterFolder;
    ///
    /// let letters = DeadLetterFolder::new("/mnt/global/letters").in_all_regions();
    /// ```
    pub fn in_all_regions(mut self) -> Self {
        self.is_in_all_regions = true;
        self
    }

    /// Adds operators to a stream, and keeps their dead letters. `operators` gets the stream and the side output for
    /// the letters. There must be no exchange between the operators that use it and the end of `operators`.
    ///
    /// ```
    /// use tidegate::stream::{AsyncSettings, Retry};
    /// use tidegate::{connectors::DeadLetterFolder, prelude::*, testing};
    ///
    /// async fn ask(port: u16) -> Result<u16, &'static str> {
    ///     if port == 80 { Ok(port) } else { Err("refused") }
    /// }
    ///
    /// let temporary = tidegate::testing::TempDir::new()?;
    /// # let path = temporary.path().join("letters");
    /// let output = testing::run(1, |env| {
    ///     let ports = env.source("ports", Values::new([80, 81]));
    ///     DeadLetterFolder::new(&path).wrap(ports, |ports, dead| {
    ///         let settings = AsyncSettings::unordered().retry(Retry::fixed(3, Duration::from_millis(1)));
    ///         ports.async_map_with(settings.dead_letters(dead), ask)
    ///     })
    /// })?;
    /// assert_eq!(output.result.dead_letters(), 1);
    /// assert_eq!(output.values(), [80]);
    /// # Ok::<(), Error>(())
    /// ```
    pub fn wrap<T, U, O, V, F>(
        &self,
        stream: DataStream<T, U>,
        operators: F,
    ) -> DataStream<O, impl Upstream<Out = O> + use<T, U, O, V, F>>
    where
        F: FnOnce(
            DataStream<T, Chained<U, Returned<T>>>,
            &SideOutput<DeadLetter<T>>,
        ) -> DataStream<O, V>,
        T: Record + Clone,
        U: Upstream<Out = T>,
        O: 'static,
        V: Upstream<Out = O>,
    {
        let tag = SideOutput::new("dead letters");
        let returned = Returned::new(self.path.clone());
        let stream = stream.install("marked letters", returned);
        let reader = stream.last_operator();
        let (stream, letters) = operators(stream, &tag).side_output(&tag);
        let sink = LetterSink::new(&self.path, self.is_in_all_regions);
        let writer = letters.sink("dead letters", sink).operator();

        let stream = stream.with_parts_of(&path_parameter(&self.path), &[reader, writer]);
        let store = Arc::new(WaitingLetters::new(self.path.clone()));
        stream.edit_views(|views, _| views.letters.push(store))
    }
}
