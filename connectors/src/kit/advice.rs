//! The options that messages name. A connector only picks one, and the front end that has defined the job words it.
//!
//! Messages end up in errors, logs and dead letters, on any thread. So the wording belongs to the process.

use std::fmt;
use std::sync::OnceLock;

/// A way to change a job, in the words of Rust. `{}` stands for a character.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Advice(pub &'static str);

/// Words advice, with its character if it has one.
pub type Wording = fn(Advice, Option<char>) -> String;

static WORDING: OnceLock<Wording> = OnceLock::new();

/// Replaces the words of Rust in all later messages. Only the first call counts.
pub fn set_wording(wording: Wording) {
    WORDING.get_or_init(|| wording);
}

impl Advice {
    pub fn in_rust(self, character: Option<char>) -> String {
        self.0.replace("{}", &format!("{:?}", character.unwrap_or_default()))
    }

    pub(crate) fn with(self, character: char) -> String {
        self.worded(Some(character))
    }

    fn worded(self, character: Option<char>) -> String {
        WORDING.get().copied().unwrap_or(Advice::in_rust)(self, character)
    }
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.worded(None))
    }
}

macro_rules! declare_advice {
    ($($name:ident = $in_rust:literal;)*) => {
        $(pub const $name: Advice = Advice($in_rust);)*

        /// All advice that a script can get. A test of SQL makes sure that it has words and options for each.
        pub const ALL: &[Advice] = &[$($name),*];
    };
}

declare_advice! {
    OUTAGE_TIMEOUT = ".outage_timeout(..)";
    SET_ON_ERROR = "set another policy with .on_error(OnError::Skip) or .on_error(DeadLetters::file(..))";
    SET_DEAD_LETTERS = "set .on_error(DeadLetters::file(..))";
    ALLOW_REEMIT = ".allow_reemit(true)";
    ALLOW_NULL = "use an Option";
    RENAME_SINK = "give the sink another .uid(..)";
    RENAME_FIELD = "name the right one with #[serde(rename = \"..\")]";

    // Files and formats
    WRITE_BESIDE = "set .overwrite(true) to write beside it";
    REPLACE_OUTPUT = "set .overwrite(true) to replace it";
    SKIP_FILE = "name it in .skip_files(..) to go on without it";
    TRUST_FILE = "name it in .trust_files(..)";
    FOLLOW = ".follow()";
    ENCODING = ".encoding(..)";
    WESTERN_ENCODING = ".encoding(\"windows-1252\")";
    MAX_RECORD_BYTES = ".max_record_bytes(..)";
    NO_HEADER = ".header(false)";
    SKIP_LINES = ".skip_lines(..)";
    NO_QUOTING = ".quoting(false)";
    BACKSLASH_ESCAPES = ".escape(b'\\\\')";
    DELIMITER = ".delimiter(b{})";
    DECIMAL_POINT = ".decimal_comma(false)";
    DECIMAL_COMMA = ".decimal_comma(true)";
    THOUSANDS = ".thousands_separator({})";
    DECIMAL_COMMA_AND_THOUSANDS = ".decimal_comma(true).thousands_separator({})";
    CSV_COLUMNS = "CsvRow::new(..)";
    ONE_MESSAGE_PACK = "only FileSource::message_pack(..) reads records without lengths";
    REGISTRY_LOGIN = ".basic_auth(..) or .bearer_token(..)";
    REGISTRY_TIMEOUT = "SchemaRegistry::outage_timeout(..)";
    REGISTER = ".register(..)";

    // Iceberg
    CATALOG_LOGIN = ".credential(..) or .token(..)";
    CATALOG_TLS = ".tls(..)";
    WAREHOUSE = ".warehouse(..)";
    PARTITION_BY = ".partition_by(..)";
    LOCATION = ".location(..)";

    // Kafka
    BROKERS = ".bootstrap_servers(\"host:port\")";
    NAMED_GROUP = "StartingOffsets::Group needs the group whose offsets are meant: add .group_id(\"..\")";
    GROUP_ID = ".group_id(..)";
    BOUNDED = ".bounded(true)";
    EXACTLY_ONCE = ".exactly_once(..)";
    ID_PREFIX = ".exactly_once(\"my-job\")";
    AT_LEAST_ONCE = ".at_least_once()";
    NO_GUARANTEE = ".delivery_guarantee(DeliveryGuarantee::None)";
    TRANSACTION_TIMEOUT = ".transaction_timeout(..)";
    MAX_UNACKNOWLEDGED = ".max_unacknowledged(..)";
    MAX_EPOCH_BYTES = ".max_epoch_bytes(..)";
    SPILL_DIR = ".spill_dir(..)";
    CHOOSE_TIMESTAMP = "choose another one with .timestamp(..), or send the nearest one with .clamp_timestamps()";

    // PostgreSQL
    SET_DATABASE_URL = "call .url(\"postgres://user:password@host/database\")";
    DATABASE_LOGIN = ".url(..)";
    UPSERT_ON = ".upsert_on([..])";
    CHOOSE_COLUMNS = "choose the fields to write with .columns([..])";
    COMPLETE_KEY = "give its key that field, or add .with_old_rows()";
    SLOT = ".slot(..)";
    PUBLICATION = ".publication(..)";
    RESTART_SNAPSHOT = ".restart_snapshot()";
    READ_AGAIN = ".read_again(..)";
    READ_ALL_AGAIN = ".read_all_again(..)";
    KEEP_PARTITIONS = ".keep_dropped_partitions()";
    OWNS_TABLE = ".owns_table()";
    KEEP_ROWS = "call .with_old_rows() right after the source";
}
