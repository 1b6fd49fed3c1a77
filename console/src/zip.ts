/** Writes ZIP archives without compression, for fewer than 65,535 files and less than 4 GiB. */

const CRC_TABLE = Uint32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit += 1) crc = crc & 1 ? 0xedb88320 ^ (crc >>> 1) : crc >>> 1;
  return crc;
});

function crc32(bytes: Uint8Array): number {
  return ~bytes.reduce((crc, byte) => (CRC_TABLE[(crc ^ byte) & 0xff] ?? 0) ^ (crc >>> 8), ~0);
}

const u16 = (value: number): number[] => [value & 0xff, (value >>> 8) & 0xff];
const u32 = (value: number): number[] => [...u16(value), ...u16(value >>> 16)];

const VERSION = u16(20);

/** Returns the parts of an archive. The names must be ASCII. */
export function zip(files: ReadonlyMap<string, Uint8Array<ArrayBuffer>>, now: Date): BlobPart[] {
  const time = (now.getHours() << 11) | (now.getMinutes() << 5) | (now.getSeconds() >> 1);
  const date = ((now.getFullYear() - 1980) << 9) | ((now.getMonth() + 1) << 5) | now.getDate();
  const parts: BlobPart[] = [];
  const directory: number[] = [];
  let offset = 0;
  for (const [file, bytes] of files) {
    const name = [...new TextEncoder().encode(file)];
    const size = u32(bytes.length);
    // The zeros are the flags, the compression method and the length of the extra field.
    const fields = [VERSION, u32(0), u16(time), u16(date), u32(crc32(bytes)), size, size];
    const common = [...fields.flat(), ...u16(name.length), ...u16(0)];
    const header = Uint8Array.from([...u32(0x04034b50), ...common, ...name]);
    // An entry has no comment, disk number or attributes.
    const unused = new Array<number>(10).fill(0);
    directory.push(...u32(0x02014b50), ...VERSION, ...common, ...unused, ...u32(offset), ...name);
    parts.push(header, bytes);
    offset += header.length + bytes.length;
  }
  const count = u16(files.size);
  const end = [u32(0x06054b50), u32(0), count, count, u32(directory.length), u32(offset), u16(0)];
  return [...parts, Uint8Array.from([...directory, ...end.flat()])];
}
