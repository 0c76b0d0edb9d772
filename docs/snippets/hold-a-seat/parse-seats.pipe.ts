import { BadRequestException, Injectable, type PipeTransform } from '@nestjs/common';

const isSeat = (value: unknown) => typeof value === 'string' && /^[A-Z][1-9]\d?$/.test(value);

@Injectable()
export class ParseSeatsPipe implements PipeTransform<unknown, string[]> {
  transform(value: unknown): string[] {
    if (
      !Array.isArray(value) ||
      value.length < 1 ||
      value.length > 10 ||
      !value.every(isSeat)
    ) {
      throw new BadRequestException(
        'seats must be a list of 1 to 10 seats, such as ["A1", "A2"]',
      );
    }
    return [...new Set<string>(value)].toSorted();
  }
}
