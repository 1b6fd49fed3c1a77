// Keeps the rows of a scan in a temporary file, sorted by the hash of their key.
//
// A directory in memory has the file position of each bucket, which is a range of hashes. Buckets
// grow with the number of rows once the directory has reached work_mem.

#include "kimberlite_fdw.h"

#include "catalog/pg_operator.h"
#include "catalog/pg_type.h"
#include "executor/tuptable.h"
#include "fmgr.h"
#include "lib/qunique.h"
#include "miscadmin.h"
#include "storage/buffile.h"
#include "utils/memutils.h"
#include "utils/tuplesort.h"

// The columns of the sort. A sort of single datums would exceed work_mem in PostgreSQL 18.
enum { HASH, NUMBER, CELLS, SORT_WIDTH };

// In the file, the cells of a row follow this header.
typedef struct RowHeader {
  uint32 hash;
  uint32 length;
} RowHeader;

struct Store {
  MemoryContext memory;
  int width;
  int64 row_count;
  Tuplesortstate *sort;
  TupleTableSlot *slot;
  BufFile *file;
  uint64 bucket_count;
  // The position of each bucket, and then the end of the file.
  uint64 *starts;
  StringInfoData row;
  // The hashes of the search, the index of the next one, and the unread part of the current bucket.
  uint32 *hashes;
  int hash_count;
  int next_hash;
  uint64 unread;
};

Store *kfdw_store_new(int width) {
  MemoryContext memory =
      AllocSetContextCreate(CurrentMemoryContext, "kimberlite_fdw store", ALLOCSET_DEFAULT_SIZES);
  MemoryContext previous = MemoryContextSwitchTo(memory);
  Store *store = palloc(sizeof(Store));
  *store = (Store){.memory = memory, .width = width, .hashes = palloc(0)};
  TupleDesc columns = CreateTemplateTupleDesc(SORT_WIDTH);
  for (int i = 0; i < SORT_WIDTH; i++) {
    TupleDescInitEntry(columns, (AttrNumber)(i + 1), NULL, i == CELLS ? BYTEAOID : INT8OID, -1, 0);
  }
  store->slot = MakeSingleTupleTableSlot(columns, &TTSOpsMinimalTuple);
  AttrNumber keys[] = {HASH + 1, NUMBER + 1};
  Oid operators[] = {Int8LessOperator, Int8LessOperator};
  Oid collations[] = {InvalidOid, InvalidOid};
  bool nulls_first[] = {false, false};
  store->sort = tuplesort_begin_heap(columns, lengthof(keys), keys, operators, collations,
                                     nulls_first, work_mem, NULL, TUPLESORT_NONE);
  initStringInfo(&store->row);
  MemoryContextSwitchTo(previous);
  return store;
}

static bool has_bytes(const Cell *cell) {
  return cell->type == KMB_PARAM_STRING || cell->type == KMB_PARAM_BYTES;
}

// A cell is its type, and then its number or the length and the contents of its bytes.
static void put_cell(StringInfo row, const Cell *cell) {
  int64 word = has_bytes(cell) ? cell->length : cell->integer;
  appendStringInfoChar(row, (char)cell->type);
  appendBinaryStringInfo(row, (const char *)&word, sizeof(word));
  if (has_bytes(cell)) appendBinaryStringInfo(row, cell->bytes, cell->length);
}

static const char *get_cell(const char *at, Cell *cell) {
  *cell = (Cell){.type = (unsigned char)*at++};
  memcpy(&cell->integer, at, sizeof(int64));
  if (cell->type == KMB_PARAM_FLOAT64) memcpy(&cell->real, at, sizeof(double));
  at += sizeof(int64);
  if (has_bytes(cell)) {
    cell->length = (int)cell->integer;
    cell->bytes = at;
  }
  return at + cell->length;
}

void kfdw_store_add(Store *store, uint32 hash, const Cell *cells) {
  resetStringInfo(&store->row);
  appendStringInfoSpaces(&store->row, VARHDRSZ);
  for (int i = 0; i < store->width; i++) put_cell(&store->row, &cells[i]);
  SET_VARSIZE(store->row.data, store->row.len);
  TupleTableSlot *slot = ExecClearTuple(store->slot);
  memset(slot->tts_isnull, false, SORT_WIDTH);
  slot->tts_values[HASH] = Int64GetDatum(hash);
  slot->tts_values[NUMBER] = Int64GetDatum(store->row_count++);
  slot->tts_values[CELLS] = PointerGetDatum(store->row.data);
  tuplesort_puttupleslot(store->sort, ExecStoreVirtualTuple(slot));
}

static uint64 bucket_of(const Store *store, uint32 hash) {
  return (hash * store->bucket_count) >> 32;
}

void kfdw_store_seal(Store *store) {
  MemoryContext previous = MemoryContextSwitchTo(store->memory);
  tuplesort_performsort(store->sort);
  uint64 most_buckets = Min((uint64)work_mem * 1024, MaxAllocSize / 2) / sizeof(uint64);
  store->bucket_count = Min((uint64)store->row_count + 1, most_buckets);
  store->starts = palloc(sizeof(uint64) * (store->bucket_count + 1));
  store->file = BufFileCreateTemp(false);
  uint64 bucket = 0;
  uint64 position = 0;
  while (tuplesort_gettupleslot(store->sort, true, false, store->slot, NULL)) {
    CHECK_FOR_INTERRUPTS();
    slot_getallattrs(store->slot);
    bytea *cells = DatumGetByteaPP(store->slot->tts_values[CELLS]);
    RowHeader header = {DatumGetInt64(store->slot->tts_values[HASH]), VARSIZE_ANY_EXHDR(cells)};
    while (bucket <= bucket_of(store, header.hash)) store->starts[bucket++] = position;
    BufFileWrite(store->file, &header, sizeof(header));
    BufFileWrite(store->file, VARDATA_ANY(cells), header.length);
    position += sizeof(header) + header.length;
  }
  while (bucket <= store->bucket_count) store->starts[bucket++] = position;
  tuplesort_end(store->sort);
  store->sort = NULL;
  MemoryContextSwitchTo(previous);
}

static uint64 bucket_bytes(const Store *store, uint32 hash) {
  const uint64 *start = &store->starts[bucket_of(store, hash)];
  return start[1] - start[0];
}

static int compare_hashes(const void *left, const void *right) {
  return memcmp(left, right, sizeof(uint32));
}

uint64 kfdw_store_find(Store *store, const uint32 *hashes, int count) {
  store->hashes = repalloc(store->hashes, sizeof(uint32) * count);
  memcpy(store->hashes, hashes, sizeof(uint32) * count);
  // A repeated hash would return its rows twice.
  qsort(store->hashes, count, sizeof(uint32), compare_hashes);
  store->hash_count = (int)qunique(store->hashes, count, sizeof(uint32), compare_hashes);
  store->next_hash = 0;
  store->unread = 0;
  uint64 bytes = 0;
  for (int i = 0; i < store->hash_count; i++) bytes += bucket_bytes(store, store->hashes[i]);
  return bytes;
}

static void check_file(bool is_done) {
  if (!is_done) {
    ereport(ERROR, errcode_for_file_access(), errmsg("could not read from a temporary file: %m"));
  }
}

// Moves to the next bucket of the search that has rows, unless the current one has more.
static bool has_unread_rows(Store *store) {
  while (store->unread == 0 && store->next_hash < store->hash_count) {
    uint32 hash = store->hashes[store->next_hash++];
    store->unread = bucket_bytes(store, hash);
    off_t start = (off_t)store->starts[bucket_of(store, hash)];
    if (store->unread > 0) check_file(BufFileSeek(store->file, 0, start, SEEK_SET) == 0);
  }
  return store->unread > 0;
}

bool kfdw_store_next(Store *store, Cell *cells) {
  while (has_unread_rows(store)) {
    CHECK_FOR_INTERRUPTS();
    RowHeader header;
    check_file(BufFileRead(store->file, &header, sizeof(header)) == sizeof(header));
    size_t length = header.length;
    resetStringInfo(&store->row);
    enlargeStringInfo(&store->row, (int)length);
    check_file(BufFileRead(store->file, store->row.data, length) == length);
    store->unread -= sizeof(header) + length;
    if (header.hash != store->hashes[store->next_hash - 1]) continue;
    const char *at = store->row.data;
    for (int i = 0; i < store->width; i++) at = get_cell(at, &cells[i]);
    return true;
  }
  return false;
}

void kfdw_store_close(Store *store) {
  if (store->sort) tuplesort_end(store->sort);
  if (store->file) BufFileClose(store->file);
  MemoryContextDelete(store->memory);
}
