//! The fields of `datagen`: sequences, and random values between bounds.

use super::{FieldOptions, Maker};
use crate::options::Setting;
use crate::problem::{PlanResult, refuse};
use crate::row::cast::cast;
use crate::row::{Value, decimal, text, types};
use arrow::datatypes::DataType;

const DEFAULT_LENGTH: usize = 100;

impl FieldOptions<'_> {
    pub(super) fn simple(
        &mut self,
        path: &str,
        data_type: &DataType,
        room: usize,
    ) -> PlanResult<Maker> {
        let kind = self
            .get(path, "kind")
            .map(|kind| kind.choice(&[("random", false), ("sequence", true)]));
        let is_sequence = kind.transpose()?.unwrap_or(false);

        match data_type {
            time if time.is_temporal() => {
                let past = self
                    .get(path, "max-past")
                    .map(Setting::duration)
                    .transpose()?
                    .unwrap_or_default();
                Ok(self.near_now(time, -(past.as_millis() as i64)..=0))
            }
            DataType::Boolean => Ok(Box::new(|draw| Ok(draw.random.bool().into()))),
            _ if is_sequence => self.sequence(path, data_type.clone()),
            DataType::Utf8 | DataType::Binary => {
                self.characters(path, *data_type == DataType::Utf8, room)
            }
            _ => self.number(path, data_type.clone()),
        }
    }

    fn sequence(&mut self, path: &str, data_type: DataType) -> PlanResult<Maker> {
        let mut bound = |name| {
            let option = self.required(path, name)?;
            let number: i64 = option.number()?;
            let fits = cast(&Value::Int(number), &DataType::Int64, &data_type);
            fits.map(|_| number)
                .map_err(|_| option.invalid(&format!("a value of {}", types::name(&data_type))))
        };
        let start = bound("start")?;
        let end = bound("end")?;
        if end < start {
            refuse!(near: &format!("{path}.end"), "'{path}.end' is less than the start; swap them");
        }

        let length = end.abs_diff(start).saturating_add(1);
        self.count = Some(self.count.map_or(length, |count| count.min(length)));
        Ok(Box::new(move |draw| {
            cast(&Value::Int(start.wrapping_add_unsigned(draw.row)), &DataType::Int64, &data_type)
        }))
    }

    fn characters(&mut self, path: &str, is_text: bool, room: usize) -> PlanResult<Maker> {
        let longest = self.up_to(path, "length", room)?.unwrap_or(DEFAULT_LENGTH).min(room);
        let varies = self.get(path, "var-len").map(Setting::flag).transpose()? == Some(true);
        let shortest = if varies { longest.min(1) } else { longest };

        Ok(Box::new(move |draw| {
            let places = 0..draw.random.usize(shortest..=longest);
            Ok(if is_text {
                places.map(|_| draw.random.digit(16)).collect::<String>().into()
            } else {
                places.map(|_| draw.random.u8(..)).collect::<Vec<_>>()[..].into()
            })
        }))
    }

    fn number(&mut self, path: &str, data_type: DataType) -> PlanResult<Maker> {
        let mut bound = |name, usual| match self.get(path, name) {
            None => Ok(usual),
            Some(option) => text::parse_field(&option.value, &data_type)
                .map_err(|_| option.invalid(&format!("a value of {}", types::name(&data_type)))),
        };
        let [least, greatest] = usual_bounds(&data_type);
        let min = bound("min", least)?;
        let max = bound("max", greatest)?;
        if max < min {
            refuse!(near: &format!("{path}.max"), "'{path}.max' is less than the minimum; set a lower '{path}.min'");
        }

        Ok(Box::new(move |draw| {
            if !data_type.is_floating() {
                return decimal::fit(
                    Some(draw.random.i128(min.digits()..=max.digits())),
                    &data_type,
                );
            }
            let share = draw.random.f64();
            let number = min.float() * (1.0 - share) + max.float() * share;
            cast(&number.into(), &DataType::Float64, &data_type)
        }))
    }
}

/// Returns Flink's defaults, by which only integers are negative.
fn usual_bounds(data_type: &DataType) -> [Value; 2] {
    match data_type {
        DataType::Float32 => [0.0, f64::from(f32::MAX)].map(Value::from),
        DataType::Float64 => [0.0, f64::MAX].map(Value::from),
        DataType::Decimal128(precision, _) => {
            [0, 10_i128.pow((*precision).into()) - 1].map(Value::decimal)
        }
        whole => {
            let unused_bits = 64 - 8 * whole.primitive_width().unwrap_or(8);
            [i64::MIN >> unused_bits, i64::MAX >> unused_bits].map(Value::Int)
        }
    }
}
