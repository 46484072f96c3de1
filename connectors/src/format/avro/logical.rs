//! Finds the meaning of a number or of bytes in a schema: Avro's logical types, and those of Kafka Connect and Debezium.

use super::schema::Kind;
use crate::mapping::decimal::MAX_DIGITS;
use crate::mapping::times::TimeType;
use serde_json::Value;

#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Logical {
    #[default]
    None,
    Time(TimeType),
    Decimal(DecimalType),
    /// A UUID of 16 bytes. One in a string needs no conversion.
    Uuid,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct DecimalType {
    pub precision: usize,
    /// `None` for a record that has the scale of each value.
    pub scale: Option<i32>,
}

impl Logical {
    /// Debezium's `VariableScaleDecimal`.
    pub const VARIABLE_DECIMAL: Self =
        Logical::Decimal(DecimalType { precision: MAX_DIGITS, scale: None });

    /// Returns the logical type in a definition. Avro requires that unknown ones are ignored.
    pub fn parse(json: &Value, kind: &Kind) -> Result<Self, String> {
        let name =
            json["logicalType"].as_str().or(json["connect.name"].as_str()).unwrap_or_default();

        Ok(match (name, kind) {
            (_, Kind::Int | Kind::Long) => {
                TimeType::named(name).map_or(Logical::None, Logical::Time)
            }
            ("uuid", Kind::Fixed(16)) => Logical::Uuid,
            ("decimal" | "org.apache.kafka.connect.data.Decimal", Kind::Bytes | Kind::Fixed(_)) => {
                let precision =
                    integer(&json["precision"]).and_then(|digits| usize::try_from(digits).ok());
                Logical::Decimal(DecimalType {
                    precision: precision.unwrap_or(MAX_DIGITS).min(MAX_DIGITS),
                    scale: Some(scale(json)?),
                })
            }
            _ => Logical::None,
        })
    }
}

/// Returns the scale of a decimal. It is negative for columns such as Oracle's `NUMBER(30,-2)`.
fn scale(json: &Value) -> Result<i32, String> {
    let Some(written) = json.get("scale").or(json["connect.parameters"].get("scale")) else {
        return Ok(0);
    };

    let scale = integer(written).filter(|scale| scale.unsigned_abs() as usize <= MAX_DIGITS);
    scale.ok_or_else(|| {
        format!("a decimal has the scale {:.40}: expected an integer from -{MAX_DIGITS} to {MAX_DIGITS}", written.to_string())
    })
}

/// Reads an integer, which Kafka Connect puts in quotes.
fn integer(json: &Value) -> Option<i32> {
    match json {
        Value::String(text) => text.parse().ok(),
        _ => json.as_i64()?.try_into().ok(),
    }
}
