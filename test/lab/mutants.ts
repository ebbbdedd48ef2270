/**
 * Mechanical mutants of the reference solution: changed operators, numbers off by one, deleted statements, negated
 * conditions.
 */

import { type ESTree, Visitor, parseSync } from 'rolldown/utils';
import { type Fixture, readSource } from './fixtures.ts';

const OPERATOR_REPLACEMENTS: Readonly<Record<string, readonly string[]>> = {
  '<': ['<=', '>'],
  '<=': ['<', '>'],
  '>': ['>=', '<'],
  '>=': ['>', '<'],
  '===': ['!=='],
  '!==': ['==='],
  '+': ['-'],
  '-': ['+'],
  '&&': ['||'],
  '||': ['&&'],
};

/**
 * Returns the mutants. Each is named after its class member and its change, such as `stepDown: delete this.save();`, so
 * that the name stays the same when other members are edited.
 */
export function createMutants(): readonly Fixture[] {
  const source = readSource({ name: 'reference' });
  const mutants: Fixture[] = [];
  const readSpan = ({ start, end }: ESTree.Span): string => source.slice(start, end);
  let currentMember = { name: '', start: 0, end: 0 };

  function addMutant(node: ESTree.Span, replacement: string): void {
    const textBefore = source.slice(currentMember.start, node.start);
    const textAfter = source.slice(node.end, currentMember.end);
    const line = `${textBefore.split('\n').at(-1)}«${replacement}»${textAfter.split('\n')[0]}`;
    const change = replacement === ';' ? `delete ${readSpan(node).split('\n')[0]}` : line;
    mutants.push({
      name: `${currentMember.name}: ${change.trim().replaceAll(/\s+/g, ' ')}`,
      edits: [[readSpan(currentMember), textBefore + replacement + textAfter]],
    });
  }
  function enterMember({ key, start, end }: ESTree.MethodDefinition | ESTree.PropertyDefinition): void {
    currentMember = { name: readSpan(key), start, end };
  }
  function changeOperator({
    left,
    operator,
    right,
  }: {
    left: ESTree.Span;
    operator: string;
    right: ESTree.Span;
  }): void {
    const start = source.indexOf(operator, left.end);
    if (start >= right.start) throw new Error(`The operator ${operator} is not between its operands`);
    for (const other of OPERATOR_REPLACEMENTS[operator] ?? []) {
      addMutant({ start, end: start + operator.length }, other);
    }
  }

  new Visitor({
    MethodDefinition: enterMember,
    PropertyDefinition: enterMember,
    BinaryExpression: changeOperator,
    LogicalExpression(node) {
      changeOperator(node);
      // Replacing an operand with the operator's neutral value removes it from the condition.
      const operands = [node.left, node.right].filter((operand) => operand.type !== 'LogicalExpression');
      for (const operand of operands) addMutant(operand, String(node.operator === '&&'));
    },
    Literal(node) {
      if (typeof node.value === 'boolean') addMutant(node, String(!node.value));
      // Larger numbers are durations, where a millisecond does not matter.
      if (typeof node.value !== 'number' || node.value > 2) return;
      addMutant(node, String(node.value + 1));
      addMutant(node, String(node.value - 1));
    },
    ExpressionStatement: (node) => addMutant(node, ';'),
    ReturnStatement: (node) => addMutant(node, ';'),
    IfStatement: ({ test }) => addMutant(test, `!(${readSpan(test)})`),
  }).visit(parseSync('reference.ts', source).program);

  return mutants.map((mutant, i) => {
    const duplicateCount = mutants.slice(0, i).filter(({ name }) => name === mutant.name).length;
    return duplicateCount === 0 ? mutant : { ...mutant, name: `${mutant.name} (${duplicateCount + 1})` };
  });
}
