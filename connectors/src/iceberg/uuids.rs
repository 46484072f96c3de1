//! Marks the UUIDs in the footer of a new Parquet file. The library leaves them plain bytes, and so does Java's reader then.

use parquet::basic::{LogicalType, Type as PhysicalType};
use parquet::errors::Result;
use parquet::file::FOOTER_SIZE;
use parquet::file::metadata::{
    FileMetaData, FooterTail, ParquetMetaData, ParquetMetaDataReader, ParquetMetaDataWriter,
};
use parquet::schema::types::{SchemaDescriptor, Type, TypePtr};
use std::fs::File;
use std::os::unix::fs::FileExt;

/// Replaces the footer, and returns the new size of the file.
pub(super) fn annotate(file: &File, ids: &[i64]) -> Result<u64> {
    let footer = ParquetMetaDataReader::new().parse_and_finish(file)?;
    let tail_start = file.metadata()?.len() - FOOTER_SIZE as u64;
    let mut tail = [0; FOOTER_SIZE];
    file.read_exact_at(&mut tail, tail_start)?;
    let start = tail_start - FooterTail::try_new(&tail)?.metadata_length() as u64;

    let old = footer.file_metadata();
    let schema = SchemaDescriptor::new(annotated(&old.schema_descr().root_schema_ptr(), ids)?);
    let created_by = old.created_by().map(str::to_owned);
    let new = FileMetaData::new(
        old.version(),
        old.num_rows(),
        created_by,
        None,
        schema.into(),
        old.column_orders().cloned(),
    );

    let mut bytes = Vec::new();
    ParquetMetaDataWriter::new(
        &mut bytes,
        &ParquetMetaData::new(new, footer.row_groups().to_vec()),
    )
    .finish()?;
    file.set_len(start)?;
    file.write_all_at(&bytes, start)?;
    Ok(start + bytes.len() as u64)
}

fn annotated(column: &TypePtr, ids: &[i64]) -> Result<TypePtr> {
    let info = column.get_basic_info();
    if column.is_group() {
        let fields =
            column.get_fields().iter().map(|field| annotated(field, ids)).collect::<Result<_>>()?;
        return Ok(Type::GroupType { basic_info: info.clone(), fields }.into());
    }
    if !info.has_id() || !ids.contains(&info.id().into()) {
        return Ok(column.clone());
    }

    let uuid = Type::primitive_type_builder(info.name(), PhysicalType::FIXED_LEN_BYTE_ARRAY)
        .with_length(16)
        .with_logical_type(Some(LogicalType::Uuid))
        .with_repetition(info.repetition())
        .with_id(Some(info.id()));
    Ok(uuid.build()?.into())
}
