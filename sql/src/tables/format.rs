//! The format of a table's records, and its options.

use crate::options::{Options, Setting};
use crate::problem::{PlanResult, refuse};
use crate::row::layout::{Notation, NullKeys, Rules};
use arrow::datatypes::TimeUnit;
use tidegate_connectors::format::SchemaRegistry;
use tidegate_connectors::format::text::{Csv, Numbers};

/// Flink's `escape-character` also works outside of quotes, so this has another name.
const ESCAPE: &str = "escape-in-quotes";
const NO_QUOTES: &str = "disable-quote-character";
const DECIMAL_COMMA: &str = "decimal-comma";
const THOUSANDS: &str = "thousands-separator";
const COMMENTS: &str = "allow-comments";
const ITEM_DELIMITER: &str = "array-element-delimiter";
const NULL_KEYS: &str = "map-null-key.mode";
const NULL_KEY_TEXT: &str = "map-null-key.literal";
const OMITS_NULLS: &str = "encode.ignore-null-fields";

/// The formats that tables can have.
#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    Csv,
    Json,
    Parquet,
    Avro,
    RegistryAvro,
    RegistryJson,
    Protobuf,
    MessagePack,
    Raw,
    DebeziumJson,
    DebeziumAvro,
}

impl Kind {
    pub fn is_debezium(self) -> bool {
        matches!(self, Kind::DebeziumJson | Kind::DebeziumAvro)
    }

    pub fn options(self) -> &'static [&'static str] {
        match self {
            Kind::Csv => &[
                "field-delimiter",
                "null-literal",
                "header",
                ITEM_DELIMITER,
                ESCAPE,
                NO_QUOTES,
                DECIMAL_COMMA,
                THOUSANDS,
                COMMENTS,
            ],
            Kind::Json => &[
                "timestamp-format.standard",
                "fail-on-missing-field",
                "schema-include",
                OMITS_NULLS,
                NULL_KEYS,
                NULL_KEY_TEXT,
            ],
            Kind::DebeziumJson => &[
                "timestamp-format.standard",
                "fail-on-missing-field",
                "schema-include",
                "timestamp-unit",
                OMITS_NULLS,
                NULL_KEYS,
                NULL_KEY_TEXT,
            ],
            Kind::RegistryAvro | Kind::RegistryJson | Kind::DebeziumAvro => &[
                "url",
                "schema",
                "subject",
                "ssl.ca.location",
                "basic-auth.user-info",
                "basic-auth.credentials-source",
                "bearer-auth.token",
                "outage-timeout",
            ],
            Kind::Protobuf => &[
                "descriptor-set",
                "message",
                "url",
                "basic-auth.user-info",
                "bearer-auth.token",
                "outage-timeout",
            ],
            Kind::Avro => &["schema"],
            Kind::Raw => &["endianness"],
            Kind::Parquet | Kind::MessagePack => &[],
        }
    }
}

/// A format with its options.
#[derive(Clone)]
pub struct Format {
    pub kind: Kind,
    pub rules: Rules,
    pub delimiter: Option<u8>,
    pub has_header: Option<bool>,
    /// The start of its options' names, such as `value.json.`.
    prefix: String,
    options: Options,
}

impl Format {
    pub fn plain(kind: Kind) -> Self {
        let notation = match kind {
            Kind::Csv => Notation::Csv,
            Kind::Json | Kind::RegistryJson | Kind::DebeziumJson => Notation::Json,
            _ => Notation::Typed,
        };
        Format {
            kind,
            rules: Rules {
                notation,
                has_schema: kind == Kind::RegistryJson,
                is_from_debezium: kind.is_debezium(),
                ..Rules::default()
            },
            delimiter: None,
            has_header: None,
            prefix: String::new(),
            options: Options::default(),
        }
    }

    /// Reads the format that the option `{part}format` chooses.
    pub fn new(options: &Options, part: &str, choices: &[(&str, Kind)]) -> PlanResult<Self> {
        let chosen = options.required(&format!("{part}format"))?;
        let prefix = format!("{part}{}.", chosen.value.to_lowercase());
        let own = |name: &str| format!("{prefix}{name}");

        let mut format = Format::plain(chosen.choice(choices)?);
        format.rules.marks_instants = true;
        format.has_header = options.read(&own("header"), Setting::flag)?;
        format.delimiter = options.read(&own("field-delimiter"), delimiter)?;
        format.rules.null_text = options.text(&own("null-literal"));
        // With a longer one such as `||`, the end of an item could pass for its start.
        format.rules.item_delimiter =
            options.read(&own(ITEM_DELIMITER), character)?.map(String::from);
        format.rules.ignores_errors =
            options.read(&own("ignore-parse-errors"), Setting::flag)?.unwrap_or(false);

        let standard = options.read(&own("timestamp-format.standard"), |option| {
            option.choice(&[("SQL", false), ("ISO-8601", true)])
        })?;
        format.rules.has_iso_times = standard.unwrap_or(false);
        format.rules.debezium_unit = options.read(&own("timestamp-unit"), |option| {
            option.choice(&[
                ("milliseconds", TimeUnit::Millisecond),
                ("microseconds", TimeUnit::Microsecond),
                ("nanoseconds", TimeUnit::Nanosecond),
            ])
        })?;

        let literal =
            NullKeys::Literal(options.text(&own(NULL_KEY_TEXT)).unwrap_or("null".to_owned()));
        let modes = [("FAIL", NullKeys::Fail), ("DROP", NullKeys::Drop), ("LITERAL", literal)];
        format.rules.null_keys =
            options.read(&own(NULL_KEYS), |option| option.choice(&modes))?.unwrap_or_default();
        format.rules.omits_nulls = options.read(&own(OMITS_NULLS), Setting::flag)?.unwrap_or(false);
        if let Some(option) = options.get(&own("fail-on-missing-field")) {
            format.rules.requires_fields = option.flag()?;
            if format.rules.requires_fields && format.kind.is_debezium() {
                return Err(
                    option.invalid("'false', because a missing field of a change is always NULL")
                );
            }
        }

        let mut format = Format { prefix, options: options.clone(), ..format };
        format.rules.numbers = format.numbers()?;
        Ok(format)
    }

    pub fn option_names(&self) -> Vec<String> {
        let names = self.kind.options().iter().chain(&["ignore-parse-errors"]);
        names.map(|name| format!("{}{name}", self.prefix)).collect()
    }

    pub fn text(&self, option: &str) -> Option<String> {
        self.options.text(&format!("{}{option}", self.prefix))
    }

    pub fn required(&self, option: &str) -> PlanResult<&str> {
        Ok(&self.options.required(&format!("{}{option}", self.prefix))?.value)
    }

    pub fn read<T>(
        &self,
        option: &str,
        read: impl FnOnce(&Setting) -> PlanResult<T>,
    ) -> PlanResult<Option<T>> {
        self.options.read(&format!("{}{option}", self.prefix), read)
    }

    /// Returns the way in which CSV writes numbers.
    fn numbers(&self) -> PlanResult<Numbers> {
        let numbers = Numbers {
            has_decimal_comma: self.read(DECIMAL_COMMA, Setting::flag)?.unwrap_or(false),
            thousands_separator: self.read(THOUSANDS, character)?,
        };
        numbers.check()?;
        Ok(numbers)
    }

    pub fn has_comments(&self) -> PlanResult<bool> {
        Ok(self.read(COMMENTS, Setting::flag)? == Some(true))
    }

    /// Returns the reader of CSV, if an option makes it differ from the usual one.
    pub fn csv_dialect<T>(&self) -> PlanResult<Option<Csv<T>>> {
        let mut csv = self.read(ESCAPE, delimiter)?.map(|escape| Csv::default().escape(escape));
        if self.read(NO_QUOTES, Setting::flag)? == Some(true) {
            csv = Some(csv.unwrap_or_default().quoting(false));
        }
        if self.has_comments()? {
            csv = Some(csv.unwrap_or_default().comments(true));
        }
        // Columns convert their numbers themselves. This only ends the reader's doubt about them.
        if self.text(DECIMAL_COMMA).is_some() {
            csv = Some(csv.unwrap_or_default().decimal_comma(false));
        }
        Ok(csv)
    }

    /// Refuses the options that no sink would follow: its own, and those in `of_connector`.
    pub fn check_writable(&self, of_connector: &[&str]) -> PlanResult {
        let own = [ESCAPE, NO_QUOTES, DECIMAL_COMMA, THOUSANDS]
            .map(|name| format!("{}{name}", self.prefix));
        let mut names = own.iter().map(String::as_str).chain(of_connector.iter().copied());
        match names
            .find_map(|name| self.options.get(name).filter(|option| option.flag().unwrap_or(true)))
        {
            Some(option) => {
                refuse!(at: option.position, "'{}' is only for reading; write to a table without it", option.name)
            }
            None => Ok(()),
        }
    }

    pub fn registry(&self) -> PlanResult<SchemaRegistry> {
        let mut registry = SchemaRegistry::new(self.required("url")?);
        if let Some(login) = self.text("basic-auth.user-info") {
            let (user, password) = login.split_once(':').unwrap_or((&login, ""));
            registry = registry.basic_auth(user, password);
        }
        if let Some(path) = self.text("ssl.ca.location") {
            registry = registry.tls(tidegate::connectors::Tls::new().authority(path));
        }
        if let Some(token) = self.text("bearer-auth.token") {
            registry = registry.bearer_token(token);
        }
        if let Some(timeout) = self.read("outage-timeout", Setting::duration)? {
            registry = registry.outage_timeout(timeout);
        }
        Ok(registry)
    }
}

fn character(option: &Setting) -> PlanResult<char> {
    option.value.parse().map_err(|_| option.invalid("one character"))
}

fn delimiter(option: &Setting) -> PlanResult<u8> {
    match option.value.as_bytes() {
        br"\t" => Ok(b'\t'),
        [b'\\', b'u', b'0', b'0', code @ ..]
            if let Ok(&[control @ (1..=9 | 14..=31)]) = hex::decode(code).as_deref() =>
        {
            Ok(control)
        }
        [single] if !b"\"\r\n".contains(single) => Ok(*single),
        _ => Err(option.invalid(r"one character such as ';', or '\t'")),
    }
}
